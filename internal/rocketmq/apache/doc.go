// Package apache holds the rules in which a default broker is more lenient than Apache RocketMQ's.
// A Policy selects the behaviour when a broker starts. Warnings tell the users of the default
// mode what would fail at Apache.
package apache
