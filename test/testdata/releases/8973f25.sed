# A full broker no longer pauses a failing consumer for seconds, so this loop would not end.
s/for failed := int64\(-1\); failed != co.Status\(\).Failed; time.Sleep\(5 \* time.Second\)/for failed := int64(-1); failed < 3000; time.Sleep(10 * time.Millisecond)/
