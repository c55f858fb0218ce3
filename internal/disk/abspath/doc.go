// Package abspath makes configured paths independent of the working directory.
package abspath
