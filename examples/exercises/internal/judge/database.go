package judge

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

// stall is how long a handler waits while its queue goes to another process.
const stall = 3 * time.Second

var errDatabase = errors.New("the database is unavailable")

// row is a stored key, or a payment for the order of that name.
type row struct {
	name    string
	payment bool
}

// database has the committed rows.
type database struct {
	turn chan struct{} // held by a transaction

	mu   sync.Mutex // guards rows
	rows map[row]int
}

func newDatabase() *database { return &database{turn: make(chan struct{}, 1), rows: make(map[row]int)} }

func (db *database) count(r row) int {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.rows[r]
}

func (db *database) payments(order string) int { return db.count(row{order, true}) }

func (db *database) add(rows ...row) {
	db.mu.Lock()
	defer db.mu.Unlock()
	for _, r := range rows {
		db.rows[r]++
	}
}

// delivery is the Database of one handler call. It injects the order's fate, and tells each call.
type delivery struct {
	*billing
	process, order string
	fate           fate

	calls   int
	crashed bool
	open    bool // a transaction
	pending []row
}

// step precedes each call. It does not return if the process has crashed, or the run has ended.
func (d *delivery) step(call string) error {
	if d.crashed || !d.sleep(10*time.Millisecond) {
		runtime.Goexit()
	}
	d.calls++
	if d.calls != d.fate.call {
		return nil
	}
	switch d.fate.kind {
	case "crash":
		d.crashed = true
		d.tell(d.order, i18n.T("%s crashes before %s.", d.process, call))
		runtime.Goexit()
	case "error":
		d.tell(d.order, i18n.T("%s calls %s, which fails.", d.process, call))
		return errDatabase
	case "rebalance":
		d.tell(d.order, i18n.T("%s stalls before %s. Another process joins the group, and takes over the queue.", d.process, call))
		d.start()
		d.sleep(stall)
	}
	return nil
}

func (d *delivery) write(call string, r row) error {
	if err := d.step(call); err != nil {
		return err
	}
	d.tell(d.order, i18n.T("%s calls %s.", d.process, call))
	if d.open {
		d.pending = append(d.pending, r)
	} else {
		d.db.add(r)
	}
	return nil
}

func (d *delivery) Pay(order string) error {
	if order != d.order {
		d.abort(d.order, i18n.T("Your Charge called Pay(%q) for the message of %s. The order is m.Keys[0].", order, d.order))
	}
	return d.write(fmt.Sprintf("Pay(%q)", order), row{order, true})
}

func (d *delivery) Put(key string) error {
	return d.write(fmt.Sprintf("Put(%.60q)", key), row{name: key})
}

func (d *delivery) Has(key string) (bool, error) {
	call := fmt.Sprintf("Has(%.60q)", key)
	if err := d.step(call); err != nil {
		return false, err
	}
	has := d.db.count(row{name: key}) > 0 || slices.Contains(d.pending, row{name: key})
	d.tell(d.order, i18n.T("%s calls %s, which returns %v.", d.process, call, has))
	return has, nil
}

func (d *delivery) Transaction(f func() error) error {
	if d.open {
		return f()
	}
	if err := d.step("Transaction"); err != nil {
		return err
	}
	d.db.turn <- struct{}{}
	defer func() {
		d.open, d.pending = false, nil
		<-d.db.turn
	}()
	d.open = true
	d.sleep(time.Millisecond) // so that its story follows that of the previous transaction
	d.tell(d.order, i18n.T("%s begins a transaction.", d.process))
	err := f()
	if err == nil {
		err = d.step("COMMIT")
	}
	if err != nil {
		d.tell(d.order, i18n.T("%s rolls the transaction back.", d.process))
		return err
	}
	d.db.add(d.pending...)
	d.tell(d.order, i18n.T("%s commits the transaction.", d.process))
	return nil
}
