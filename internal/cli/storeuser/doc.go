// Package storeuser lets the image's broker write a mounted store of the user of Apache's image.
//
// The image keeps its own user, which owns the volumes of earlier versions. For such a store the
// broker starts again through a launcher that is setuid to Apache's user. Nothing runs as root.
package storeuser
