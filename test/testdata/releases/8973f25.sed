# A full broker no longer pauses a failing consumer for seconds, so this loop would not end.
s/for failed := int64\(-1\); failed != co.Status\(\).Failed; time.Sleep\(5 \* time.Second\)/for failed := int64(-1); failed < 3000; time.Sleep(10 * time.Millisecond)/
# Packages that have moved within internal.
s#/internal/(brokerlist)"#/internal/namesrv/\1"#
s#/internal/(metrics)"#/internal/node/\1"#
s#/internal/(statefile|vfs)"#/internal/disk/\1"#
s#/internal/(lite|originprops)"#/internal/rocketmq/\1"#
s#/internal/(clusterwait)"#/internal/cluster/\1"#
# ErrDiskFull begins with what holds the space.
s/"broker-a refuses sends: (201 MiB free on .*); reads continue"/"other files leave \1: free disk space"/
