# A failed comparison in place of a panic, which would end the run.
s|"due"\}, got.bodies\(\)\[:2\]|"due"}, got.bodies()[:min(2, len(got.bodies()))]|
s|^\tgroupsettings ".*|&; "github.com/pocketmq/pocketmq/internal/disk/statefile"|
s/groupsettings\.SettingsOptions/statefile.Options/
# A rewind is now a log record, so only a cut link makes the slave miss it for certain.
/^func TestAReturningMasterKeepsARewind/,/^}/{
s|^\t\tcommitAtMember.*|links(t, c).Cut("broker-a/0", "broker-a/1"); &|
s|^\t\trequire.EqualValues\(t, 50.*|&; links(t, c).HealAll()|
}
# Packages that have moved within internal.
s#/internal/(metrics)"#/internal/node/\1"#
s#/internal/(statefile|vfs)"#/internal/disk/\1"#
s#/internal/(originprops)"#/internal/rocketmq/\1"#
s#/internal/(clusterwait)"#/internal/cluster/\1"#
