// Package testwait reads topics and waits for a Cluster on behalf of a test, and explains a wait
// that fails. mqtest and the console's API share it, so both report the same causes.
package testwait
