package changes

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// Each user has a feed, which is a conversation whose rows name the rooms that the user has joined or left. All the
// user's devices follow it, so they learn of a new room by a cursor too, at any server and after any time offline.
// The feed is the record of the user's rooms, so never purge it.

// These values of the column kind make a feed. The row's body is the room, and the version of a joined row is the
// cursor at which the user has joined. A room has a left row too, without a body.
const (
	joined = "joined"
	left   = "left"
)

// Feed returns the name of a user's feed. No room's name may begin with "feed:".
func Feed(user string) string { return "feed:" + user }

// Join tells a user's devices to follow a room from its present end. They load its history with Tail and Before. The
// caller has checked that the user may join it.
func (s *Server) Join(ctx context.Context, user, id, room string) error {
	end, err := s.Tail(ctx, room, 1)
	if err != nil {
		return err
	}
	return s.tell(ctx, user, id, room, map[string]string{"sender": user, "kind": joined, "version": strconv.FormatInt(end.Cursor, 10)})
}

// Leave tells a user's devices to forget a room. They get nothing that is sent to it after Leave has returned nil.
//
// The feed and the room have no common order, so the feed's row may arrive after messages that the user must not get.
// The room therefore gets a row too, which precedes those messages, and makes Push look at the feed.
func (s *Server) Leave(ctx context.Context, user, id, room string) error {
	if err := s.tell(ctx, user, id, room, map[string]string{"sender": user, "kind": left}); err != nil {
		return err
	}
	// A member could take a predictable ID first. The target keeps the row out of the history.
	_, err := s.store(ctx, msglog.Entry{Conversation: room, ID: rand.Text(), Columns: changeColumns(user, left, 0)}, nil)
	return err
}

func (s *Server) tell(ctx context.Context, user, id, room string, columns map[string]string) error {
	if room == "" || strings.HasPrefix(room, Feed("")) {
		return fmt.Errorf("%w: %q cannot be the name of a room", client.ErrInvalidArgument, room)
	}
	_, err := s.store(ctx, msglog.Entry{Conversation: Feed(user), ID: id, Body: []byte(room), Columns: columns}, nil)
	return err
}

// Push sends a connected device the news of its user's feed and rooms, until ctx ends, or the database or send fails.
// The cursors are those of the device's Account, which receives the pages.
//
// Push notices a restore of the database only when it begins, so end all connections before a restore.
func (s *Server) Push(ctx context.Context, gateway *msglog.Gateway, user string, cursors map[string]int64, send func(string, msglog.Page) error) error {
	device, err := gateway.Subscribe(nil)
	if err != nil {
		return err
	}
	defer device.Close()
	c := connection{s, user, device, send}
	if err := c.resume(ctx, cursors); err != nil {
		return err
	}
	for {
		room, page, err := device.Next(ctx)
		switch {
		case err == nil && room == Feed(user):
			err = c.pushFeed(ctx, page)
		case err == nil:
			err = c.pushRoom(ctx, room, page)
		case room != "" && room != Feed(user): // The other rooms go on.
			slog.WarnContext(ctx, "a device cannot follow a room", "error", err)
			err = nil
		}
		if err != nil {
			return err
		}
	}
}

// connection is the state of one call of Push.
type connection struct {
	*Server
	user   string
	device *msglog.Device
	send   func(string, msglog.Page) error
}

// resume subscribes to the feed, and to the rooms that the device has.
func (c connection) resume(ctx context.Context, cursors map[string]int64) error {
	feed := Feed(c.user)
	kept, err := c.isKept(ctx, feed, cursors[feed])
	if err == nil && !kept { // The device discards its rooms with the feed.
		cursors, err = nil, c.send(feed, msglog.Page{})
	}
	if err == nil {
		err = c.device.Add(feed, cursors[feed])
	}
	if err != nil {
		return err
	}
	for room, cursor := range cursors {
		if room == feed {
			continue
		}
		if err := c.follow(ctx, room, cursor); err != nil {
			return err
		}
	}
	return nil
}

// isKept reports whether the table still has a device's last row. If not, the device must discard the conversation.
// The log cannot tell: after a restore, readers void the lost numbers, and the cursor is valid again.
func (c connection) isKept(ctx context.Context, conversation string, cursor int64) (kept bool, err error) {
	if cursor == 0 {
		return true, nil
	}
	const query = "SELECT COUNT(message_id) > 0 FROM $T WHERE conversation = ? AND seq = ?"
	err = c.db.QueryRowContext(ctx, c.sql(query), conversation, cursor).Scan(&kept)
	return kept, err
}

// pushFeed does to the subscriptions what Account.Receive does to the cursors, so that both agree afterwards.
func (c connection) pushFeed(ctx context.Context, page msglog.Page) error {
	for _, m := range page.Messages {
		room, kind := string(m.Body), m.Columns["kind"]
		if kind == joined || kind == left {
			c.device.Remove(room)
		}
		if kind == joined {
			if err := c.follow(ctx, room, 0); err != nil {
				return err
			}
		}
	}
	return c.send(Feed(c.user), page)
}

// pushRoom checks the membership only if the page may pass the user's left row. A purge may have deleted that row, and
// an erasure its sender.
func (c connection) pushRoom(ctx context.Context, room string, page msglog.Page) error {
	mayHaveLeft := page.Purged || slices.ContainsFunc(page.Messages, func(m msglog.Message) bool {
		sender, named := m.Columns["sender"]
		return m.Columns["kind"] == left && (sender == c.user || !named)
	})
	if mayHaveLeft {
		if _, member, err := c.membership(ctx, room); err != nil || !member {
			c.device.Remove(room)
			return err
		}
	}
	return c.send(room, page)
}

// follow adds a room if the user is its member. A room that the gateway refuses does not end the connection.
func (c connection) follow(ctx context.Context, room string, cursor int64) error {
	// The cursor is looked up first. It then lies before the room's row of any Leave that the second query does not see.
	kept, err := c.isKept(ctx, room, cursor)
	if err != nil {
		return err
	}
	joinedAt, member, err := c.membership(ctx, room)
	if err != nil || !member {
		return err
	}
	if !kept {
		if cursor, err = 0, c.send(room, msglog.Page{}); err != nil {
			return err
		}
	}
	if err := c.device.Add(room, max(cursor, joinedAt)); err != nil {
		slog.WarnContext(ctx, "a device cannot follow a room", "error", err)
	}
	return nil
}

// membership looks at the feed's latest row for a room.
func (c connection) membership(ctx context.Context, room string) (joinedAt int64, member bool, err error) {
	const query = "SELECT kind, COALESCE(version, 0) FROM $T WHERE conversation = ? AND body = ? AND kind IN ('" + joined + "', '" + left + "') ORDER BY seq DESC LIMIT 1"
	var kind string
	err = c.db.QueryRowContext(ctx, c.sql(query), Feed(c.user), []byte(room)).Scan(&kind, &joinedAt)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, false, nil
	}
	return joinedAt, kind == joined, err
}

// Badge counts the messages of others after a user's read position, up to 100. Log.UnreadUpTo would count the user's
// own too, because Config.Visible is the same for all users.
func (s *Server) Badge(ctx context.Context, room, user string, position int64) (n int, err error) {
	const query = "SELECT COUNT(*) FROM (SELECT seq FROM $T WHERE conversation = ? AND seq > ? AND " + visible +
		" AND sender <> ? ORDER BY seq LIMIT 100) unread"
	err = s.db.QueryRowContext(ctx, s.sql(query), room, position, user).Scan(&n)
	return n, err
}
