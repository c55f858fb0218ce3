# ErrDiskFull has sizes in MiB, and no longer says "refuses sends".
s/`(to free at most )?about \(\\d\+\) KiB`/`to free up to ([\\d.]+) MiB`/
s/kib, (err|_) := strconv.Atoi\((figure|size)\[1\]\)/mib, \1 := strconv.ParseFloat(\2[1], 64); kib := int(mib * 1024)/
s/"KiB of used and reserved space"/"(BrokerConfig.MaxBytes is 4 MiB)"/
s/ 20 KiB \.\*, and 19\\d\\d KiB in/ 0.1 MiB, and 1.9 MiB in/
s/"broker-a refuses sends: (201 MiB free on .*); reads continue"/"other files leave \1: free disk space"/
s/"; 1199 of the topics/", and 1199 of the topics/
s/%d popped messages of topic/%d unfinished messages of topic/
# It says that a group has no consumer, and quotes the error of retries.
s/(r.fill\(\), "for consumer group G|topic (T|t\\d\+) for consumer group G|`for consumer group G): /\1, which has no consumer: /
s/(`waiting retries of consumer group G): /\1, which failed with .*: /
# A TransactionImmunity other than the default outlasts a restart, so the histories' restart phase uses the default.
s/(restartInvisible += )90 \* time.Second/\1time.Minute/
# It names only the holder to free first.
s/(G: resend \.\*) for consumer group \[GH\]: consume`/\1 consumers wait for space`/
s/`consumers wait for space\.\* for consumer group H: .*G: consume`/`for consumer group H, .* consumers wait for space`/
# The only attempt of a send has all of SendTimeout, so a master waits longer for its slaves.
s/assert.Equal\(t, 900\*time.Millisecond, time.Since\(begun\)\)/assert.Equal(t, 2700*time.Millisecond, time.Since(begun))/
# A full disk refuses no new group or subscription, so the loops that waited for a refusal add a few.
s/for (r.c.Admin\(\).CreateSubscription\(r.t.Context\(\), fmt.Sprint\("created", created\))/for created < 10 \&\& \1/
s/for ; err == nil && r.free\(\) > 0; created\+\+/for ; err == nil \&\& created < 20; created++/
s/for added := 0; (r.visit\(fmt.Sprint\("added", added\))/for added := 0; added < 2 \&\& \1/
s/^(const maxSettings = )[0-9]+/\120/
/^func TestTheNextMasterOfFullDisks/,/^}/{/lightQueues\("q", 2000\)/s/.*/_ = pocketmq.ErrDiskFull/}
/^func TestNewSettingsLeaveTheRoomForDelivery/,/^}/s/require.ErrorIs\(t, err, pocketmq.ErrDiskFull\)/require.NoError(t, err)/
