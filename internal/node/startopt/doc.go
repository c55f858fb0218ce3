// Package startopt has the options with which the command and mqtest start servers. They travel in
// the context of the start, because a config field would be public API.
//
// Only the root package and contrib/grpcproxy read them. Both pass ordinary config fields down.
package startopt
