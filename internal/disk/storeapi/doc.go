// Package storeapi is the part of the store's interface that only the broker uses. Unlike the
// exported names of package store, it may change in any release.
package storeapi
