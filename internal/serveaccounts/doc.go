// Package serveaccounts gives the servers of the command serve one set of runtime accounts. It is the
// part of package access that the command may use: nothing here signs or sends a request.
package serveaccounts
