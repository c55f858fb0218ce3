s#/internal/(pipenet|testenv)"#/internal/testutil/\1"#
s|/internal/history"|/test/internal/history"|
s|"(.*/internal/broker)/shift"|shift "\1/fastforward"|
s|"(.*/internal)/origin"|origin "\1/originprops"|
s|"(.*/internal)/settle"|settle "\1/clusterwait"|
s|^\tgroupsettings ".*|&; "github.com/pocketmq/pocketmq/internal/statefile"|
s/groupsettings\.SettingsOptions/statefile.Options/
