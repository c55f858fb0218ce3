package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// What the judge prints for a mutant, as regular expressions.
const (
	rule1     = `yours \(breaks [^)]*1`
	rule2     = `yours \(breaks [^)]*2`
	rule3     = `yours \(breaks [^)]*3`
	remembers = `FAIL: For .* allocate first returned`
	differs   = `FAIL: For .* in a second process`
	panics    = `FAIL: Your \w+ panics`
	costly    = `FAIL: You keep the rules`
	harmless  = `PASS`
)

// mutant is a solution with edits in its source.
type mutant struct {
	exercise, name, verdict string
	edits                   []string // pairs of old and new text
}

func mutants() []mutant {
	m := func(exercise, name, verdict string, edits ...string) mutant {
		return mutant{exercise, name, verdict, edits}
	}
	const (
		limit     = "(len(queues) + len(members) - 1) / len(members)"
		faulty    = "err != nil || latency >= slow"
		put       = "err := db.Put(order); err != nil"
		pay       = "return db.Pay(order)"
		begin     = "return db.Transaction(func() error {"
		timeout   = "> judge.TransactionTimeout"
		unknown   = "TransactionUnknown, err"
		sameQueue = "old.MessageQueue == last.MessageQueue"
		waits     = "old.Consumed <= last.Next"
		remember  = "r.last[customer] = q"
	)
	return []mutant{
		m("allocate", "skips a queue", rule1, "range queues", "range queues[1:]"),
		m("allocate", "hashes its own ID", rule1, "weight(q, a), weight(q, b)", "weight(q, a+self), weight(q, b+self)"),
		m("allocate", "takes the first share", rule1, "shares[self]", "shares[members[0]]"),
		m("allocate", "idles when alone", rule1, "return shares", "if len(members) == 1 { return nil }; return shares"),
		m("allocate", "shares a queue when idle", rule1, "return shares", "if len(members) > 24 && shares[self] == nil { return queues[:1] }; return shares"),
		m("allocate", "exceeds the limit", rule2, "== limit", "> limit"),
		m("allocate", "rounds an even share up", rule2, limit, "len(queues)/len(members) + 1"),
		m("allocate", "allows three queues", rule2, limit, "max(3, "+limit+")"),
		m("allocate", "rounds down", panics, limit, "len(queues) / len(members)"),
		m("allocate", "keeps the largest group", remembers, "func weight", "var largest int\nfunc weight",
			"limit :=", "largest = max(largest, len(members)); limit :=", "q.QueueID, member", "q.QueueID+largest, member"),
		m("allocate", "seeds its hash", differs, `"crypto/sha256"`, `"encoding/binary"; "hash/maphash"`,
			"func weight", "var seed = maphash.MakeSeed()\nfunc weight",
			"sha256.Sum256(", "binary.BigEndian.AppendUint64(nil, maphash.Bytes(seed, ", "member))", "member)))"),
		m("allocate", "hashes the size", costly,
			"weight(q, a), weight(q, b)", "weight(q, fmt.Sprint(a, len(members))), weight(q, fmt.Sprint(b, len(members)))"),
		m("allocate", "takes the lowest hash", harmless, "MaxFunc", "MinFunc"),

		m("pick", "retries the same broker", rule1, "q.BrokerName != lastBroker && ", ""),
		m("pick", "has no last resort", rule1, "{false, true}", "{false}"),
		m("pick", "falls back to the last queue", rule1, "{false, true}", "{false}", "queues[0]", "queues[len(queues)-1]"),
		m("pick", "never advances", rule2, "p.next++", ""),
		m("pick", "skips every other queue", rule2, "p.next++", "p.next += 2"),
		m("pick", "isolates for 30 s", rule2, "10 * time.Second", "30 * time.Second"),
		m("pick", "isolates for good", rule2, "10 * time.Second", "time.Hour"),
		m("pick", "ignores failures", rule3, faulty, "latency >= slow"),
		m("pick", "needs both faults", rule3, faulty, "err != nil && latency >= slow"),
		m("pick", "begins with the last resort", rule3, "{false, true}", "{true, false}"),
		m("pick", "prefers isolated brokers", rule3, ".After(", ".Before("),
		m("pick", "isolates too briefly", rule3, "10 * time.Second", "10 * time.Millisecond"),
		m("pick", "ignores latency", costly, faulty, "err != nil"),
		m("pick", "has a high threshold", costly, "500 * time.Millisecond", "time.Second"),
		m("pick", "isolates for 15 s", harmless, "10 * time.Second", "15 * time.Second"),

		m("charge", "ignores the error of Put", rule1, put, "err := db.Put(order); false"),
		m("charge", "ignores the error of Has", rule1, "paid || err != nil", "paid"),
		m("charge", "ignores the error of Pay", rule1, pay, "db.Pay(order); return nil"),
		m("charge", "ignores the error of the commit", rule1, begin, "var inner error; began := false; outer := db.Transaction(func() (err error) {"+
			"began = true; defer func() { inner = err }()", "\t})", "}); if !began { return outer }; return inner"),
		m("charge", "hides the error of Has", rule1, "return err", "return nil"),
		m("charge", "ignores the key", rule1, "paid || err != nil", "paid && err != nil"),
		m("charge", "stores no key", rule1, "db.Put(order)", "error(nil)"),
		m("charge", "uses the message ID", rule1, "Has(order)", "Has(m.MsgID)", "Put(order)", "Put(m.MsgID)"),
		m("charge", "has no transaction", rule1, begin, "return (func() error {", "\t})", "})()"),
		m("charge", "looks up outside", rule1, "paid, err := db.Has(order); ", "", begin, "paid, err := db.Has(order); "+begin),
		m("charge", "hides a failed Put behind a cache", rule1, put, "err := db.Put(order); false", "struct{}", "struct{ last string }",
			begin, "if b.last == order { return nil }; err := db.Transaction(func() error {", "\t})", "}); if err == nil { b.last = order }; return err"),
		m("charge", "ignores the error of a late call", rule1, pay,
			"for range 4 { if err := db.Put(order); err != nil { return err } }; db.Pay(order); return nil"),
		m("charge", "refuses a duplicate", rule2, "return err", "return pocketmq.ErrClosed"),
		m("charge", "pays first", harmless, pay, "return db.Put(order)", put, "err := db.Pay(order); err != nil"),

		m("check", "reads the clock last", rule1, "case expired", "case expired || time.Since(m.BornTime) "+timeout),
		m("check", "expires a second early", rule1, timeout, timeout+" - time.Second"),
		m("check", "counts checks", rule1, `"time"`, "", "func check", "var misses = map[string]int{}\nfunc check",
			"expired := time.Since(m.BornTime) "+timeout, "", "case expired", "case func() bool { misses[m.MsgID]++; return misses[m.MsgID] >= 3 }()"),
		m("check", "inverts the timeout", rule1, timeout, "< judge.TransactionTimeout"),
		m("check", "ignores the error", rule1, "case err != nil", "case false"),
		m("check", "ignores a late error", rule1, "case err != nil", "case err != nil && time.Since(m.BornTime) < 6*time.Minute"),
		m("check", "ignores the last error", rule1, "case err != nil", "case err != nil && time.Since(m.BornTime) < 389*time.Second"),
		m("check", "commits after an error", rule1, unknown, "TransactionCommit, nil"),
		m("check", "rolls back after an error", rule1, unknown, "TransactionRollback, nil"),
		m("check", "prefers the timeout", rule1, "case committed", "case committed && !expired"),
		m("check", "commits after the timeout", rule1, "TransactionRollback", "TransactionCommit"),
		m("check", "never rolls back", rule2, "TransactionRollback", "TransactionUnknown"),
		m("check", "never commits", rule2, "TransactionCommit", "TransactionUnknown"),
		m("check", "expires too late", rule2, timeout, "> 7*time.Minute + 2*time.Second"),
		m("check", "leaves no time for the response", rule2, timeout, "> 7*time.Minute"),
		m("check", "expires a minute late", harmless, timeout, timeout+" + time.Minute"),

		m("route", "moves during the last message", rule1, waits, "old.Consumed < last.Next"),
		m("route", "compares the wrong offset", rule1, waits, "old.Consumed <= last.Consumed"),
		m("route", "compares only the queue ID", rule1, sameQueue, "old.QueueID == last.QueueID"),
		m("route", "compares only the broker", rule1, sameQueue, "old.BrokerName == last.BrokerName"),
		m("route", "remembers nothing", rule1, remember, ""),
		m("route", "remembers only moves", rule1, remember, "if q.MessageQueue != last.MessageQueue { "+remember+" }"),
		m("route", "leaves a long backlog", rule1, waits, waits+" && old.Next-old.Consumed < 25"),
		m("route", "trusts a pause", rule1, `"slices"`, `"slices"; "time"`, "struct {", "struct { sent map[string]time.Time",
			"&router{", "&router{sent: map[string]time.Time{}, ", waits, waits+" && time.Since(r.sent[customer]) < 12*time.Second",
			remember, remember+"; r.sent[customer] = time.Now()"),
		m("route", "never moves", costly, " && "+waits, ""),
		m("route", "takes the longest queue", costly, "MinFunc", "MaxFunc"),
		m("route", "takes the least used queue", harmless, "a.Next-a.Consumed, b.Next-b.Consumed", "a.Next, b.Next"),
	}
}

// source returns the mutant's file, and a field of judge.Solutions for it. The suffix makes its names unique in the package.
func (m mutant) source(t *testing.T, suffix int) (file, field string) {
	data, err := os.ReadFile(m.exercise + ".go")
	require.NoError(t, err)
	file = string(data)
	for i := 0; i < len(m.edits); i += 2 {
		require.Contains(t, file, m.edits[i], m.name)
		file = strings.Replace(file, m.edits[i], m.edits[i+1], 1)
	}
	fields := map[string]string{
		"allocate": "Allocate: allocate", "pick": "NewPicker: newPicker", "charge": "NewBiller: newBiller",
		"check": "Check: check", "route": "NewRouter: newRouter",
	}
	names := regexp.MustCompile(`\b(allocate|weight|seed|misses|picker|newPicker|slow|isolation|biller|newBiller|check|router|newRouter)\b`)
	unique := fmt.Sprint("${1}", suffix)
	return names.ReplaceAllString(file, unique), names.ReplaceAllString(fields[m.exercise], unique)
}

// fixedOnly extends the judge by a Main that plays no seed.
const fixedOnly = `package judge
	import ("fmt"; "os"; "slices"; "testing")
	func MainFixed(solutions Solutions, name string) {
		all := exercises(solutions)
		e := all[slices.IndexFunc(all, func(e exercise) bool { return e.name == name })]
		testing.Main(func(_, _ string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "fixed", F: func(t *testing.T) {
			s, err := entry{play: e.yours}.addFixed(t, standing{name: "yours"}, 1, e.fixed)
			if err != nil { t.Fatal(err) }
			if s.broken == nil { return }
			fmt.Println(s.label().English, "FAIL:", s.broken.verdict.English)
			os.Exit(failed)
		}}}, nil, nil)
	}`

// buildMutants returns a program that judges the mutant whose index is in the variable MUTANT.
func buildMutants(t *testing.T) string {
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	replaced := make(map[string]string)
	var entries strings.Builder
	for i, m := range mutants() {
		file, field := m.source(t, i)
		name := fmt.Sprintf("mutant%d.go", i)
		replaced[name] = write(name, file)
		fmt.Fprintf(&entries, `"%d": {%s},`, i, field)
	}
	replaced["main.go"] = write("main.go", `package main
		import ("os"; "github.com/pocketmq/pocketmq/examples/exercises/internal/judge")
		func main() {
			s := map[string]judge.Solutions{`+entries.String()+`}[os.Getenv("MUTANT")]
			if os.Args[2] == "-fixed" { judge.MainFixed(s, os.Args[1]) }
			judge.Main("x", s)
		}`)
	replaced["../internal/judge/fixed.go"] = write("fixed.go", fixedOnly)
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": replaced})
	require.NoError(t, err)
	program := filepath.Join(dir, "mutants.exe")
	out, err := exec.Command("go", "build", "-overlay", write("overlay.json", string(overlay)), "-o", program).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

func TestEachMutantAppliesToItsSolution(t *testing.T) {
	for i, m := range mutants() {
		m.source(t, i)
	}
}

// The fixed scenarios alone must expose a broken rule. A score needs the default seeds, and a second process needs Main.
func TestEachHarmfulMutantFailsWhateverTheSeed(t *testing.T) {
	if !testenv.Long() {
		t.Skip("builds and judges every mutant: set POCKETMQ_LONG")
	}
	program := buildMutants(t)
	for i, m := range mutants() {
		t.Run(m.exercise+" "+m.name, func(t *testing.T) {
			t.Parallel()
			scenarios := "-fixed"
			if slices.Contains([]string{costly, harmless, differs}, m.verdict) {
				scenarios = "-seeds=5"
			}
			cmd := exec.Command(program, m.exercise, scenarios, "-lang=en")
			cmd.Env = append(os.Environ(), fmt.Sprint("MUTANT=", i))
			out, err := cmd.CombinedOutput()
			assert.Equal(t, m.verdict == harmless, err == nil, "whether it passes")
			assert.Regexp(t, m.verdict, strings.Join(strings.Fields(string(out)), " "))
		})
	}
}
