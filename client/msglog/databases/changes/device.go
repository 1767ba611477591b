package changes

import (
	"maps"
	"slices"
	"strconv"

	"github.com/seqsvr/seqsvr/client/msglog"
)

// Account is what a device knows of all its user's rooms. Store its cursors and its rooms in one transaction.
type Account struct {
	User string
	// Cursors has the argument of Push, which is the number of each conversation's last row, or 0. Rooms has
	// the contents of each room that the user has joined.
	Cursors map[string]int64
	Rooms   map[string]Device
}

// NewAccount returns the Account of a new device.
func NewAccount(user string) *Account { return &Account{user, map[string]int64{}, map[string]Device{}} }

// Receive takes a page from Push. One with the cursor 0 means that the server no longer has the device's last row,
// and sends the conversation again.
func (a *Account) Receive(room string, page msglog.Page) {
	switch isFeed := room == Feed(a.User); {
	case page.Cursor == 0 && isFeed:
		clear(a.Cursors)
		clear(a.Rooms)
	case isFeed:
		for _, m := range page.Messages {
			switch named := string(m.Body); m.Columns["kind"] {
			case joined:
				a.Cursors[named], a.Rooms[named] = 0, Device{}
			case left:
				delete(a.Cursors, named)
				delete(a.Rooms, named)
			}
		}
	default:
		// The purged rows may have changed or deleted any message that the device has.
		if a.Rooms[room] == nil || page.Cursor == 0 || page.Purged {
			a.Cursors[room], a.Rooms[room] = 0, Device{}
		}
		a.Rooms[room].Apply(page.Messages...)
	}
	if n := len(page.Messages); n > 0 {
		a.Cursors[room] = page.Messages[n-1].Seq
	}
}

// Device is what a device knows of a room. Give it the rows from its cursor, the pages of history and their reactions,
// in any order. It keeps the changes of a message that it lacks, because that message's page may be loading.
type Device map[int64]*item

type item struct {
	// present is set once the row itself has arrived, and not only its changes.
	present, deleted bool
	text             string
	// version is the number of the edit that text comes from, or 0.
	version int64
	// target is the message that a reaction belongs to, or 0 for a message.
	target int64
}

// Shown is a message as the device displays it.
type Shown struct {
	Seq       int64
	Text      string
	Reactions []string
}

// Apply takes rows. A row may arrive more than once.
func (d Device) Apply(rows ...msglog.Message) {
	for _, m := range rows {
		target, version := number(m, "target"), number(m, "version")
		switch m.Columns["kind"] {
		case edit:
			if m.Body != nil { // Otherwise a later change follows.
				d.item(target).setText(string(m.Body), m.Seq)
			}
		case deletion:
			d.item(target).deleted = true
		case left: // It concerns only Push.
		default:
			own := d.item(m.Seq)
			own.present, own.target, own.deleted = true, target, own.deleted || m.Body == nil
			own.setText(string(m.Body), version)
		}
	}
}

// Screen returns the messages in ascending order.
func (d Device) Screen() (screen []Shown) {
	places := map[int64]int{}
	for _, seq := range slices.Sorted(maps.Keys(d)) {
		it := d[seq]
		place, targetIsShown := places[it.target]
		switch {
		case !it.present || it.deleted:
		case it.target == 0:
			places[seq], screen = len(screen), append(screen, Shown{Seq: seq, Text: it.text})
		case targetIsShown:
			screen[place].Reactions = append(screen[place].Reactions, it.text)
		}
	}
	return screen
}

func (d Device) item(seq int64) *item {
	if d[seq] == nil {
		d[seq] = &item{}
	}
	return d[seq]
}

func (it *item) setText(text string, version int64) {
	if version >= it.version {
		it.text, it.version = text, version
	}
}

// number returns a numeric column, or 0 if it is NULL.
func number(m msglog.Message, column string) int64 {
	n, _ := strconv.ParseInt(m.Columns[column], 10, 64)
	return n
}
