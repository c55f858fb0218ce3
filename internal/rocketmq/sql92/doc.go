// Package sql92 parses and evaluates RocketMQ's SQL92 filter expressions. Its grammar
// and conversions are those of RocketMQ's broker, so a filter selects the same messages
// at both. Package filter is its public form and tests it against RocketMQ's results.
package sql92
