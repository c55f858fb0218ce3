// Package i18n has texts that a reader can get in another language. The English format of a text is
// its key in a [Catalog]. Logs and errors are not translated.
package i18n
