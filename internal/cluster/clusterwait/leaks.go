package clusterwait

// BubbleFindsLeaks is a key of a test's context. With it, mqtest.Run in a synctest bubble leaves
// leaked goroutines to the bubble, which panics with their stacks. mqtest's own report needs a
// profile of all goroutines, which is slow while a thousand parallel tests wait.
type BubbleFindsLeaks struct{}
