# A failed comparison in place of a panic, which would end the run.
s|"due"\}, got.bodies\(\)\[:2\]|"due"}, got.bodies()[:min(2, len(got.bodies()))]|
s|^\tgroupsettings ".*|&; "github.com/pocketmq/pocketmq/internal/statefile"|
s/groupsettings\.SettingsOptions/statefile.Options/
