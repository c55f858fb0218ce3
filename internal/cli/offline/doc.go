// Package offline has the command inspect, which verifies and salvages the directories of stopped servers.
package offline
