package changes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// Each user has a feed, which is a conversation whose rows name the rooms that the user has joined or left. All the
// user's devices follow it, so they learn of a new room by a cursor too, at any server and after any time offline.
// The feed is the record of the user's rooms, so never purge it.

// These values of the column kind occur only in feeds. The row's body is the room.
const (
	joined = "joined"
	left   = "left"
)

// Feed returns the name of a user's feed. No room's name may begin with "feed:".
func Feed(user string) string { return "feed:" + user }

// Join tells a user's devices to follow a room. The caller has checked that the user may join it.
func (s *Server) Join(ctx context.Context, user, id, room string) error {
	return s.tell(ctx, user, id, joined, room)
}

// Leave tells a user's devices to forget a room. They get nothing that is sent to it after Leave has returned.
func (s *Server) Leave(ctx context.Context, user, id, room string) error {
	return s.tell(ctx, user, id, left, room)
}

func (s *Server) tell(ctx context.Context, user, id, kind, room string) error {
	if room == "" || strings.HasPrefix(room, Feed("")) {
		return fmt.Errorf("%w: %q cannot be the name of a room", client.ErrInvalidArgument, room)
	}
	_, err := s.store(ctx, msglog.Entry{Conversation: Feed(user), ID: id, Body: []byte(room), Columns: map[string]string{"sender": user, "kind": kind}})
	return err
}

// Push sends a connected device the news of its user's feed and rooms, until ctx ends, or the database or send fails.
// The cursors are those of the device's Account, which receives the pages.
func (s *Server) Push(ctx context.Context, gateway *msglog.Gateway, user string, cursors map[string]int64, send func(string, msglog.Page) error) error {
	device, err := gateway.Subscribe(map[string]int64{Feed(user): cursors[Feed(user)]})
	if err != nil {
		return err
	}
	defer device.Close()
	c := connection{s, user, device, send}
	for room, cursor := range cursors {
		if err := c.follow(ctx, room, cursor); err != nil {
			return err
		}
	}
	for {
		room, page, err := device.Next(ctx)
		switch {
		case errors.Is(err, msglog.ErrCursorAhead): // The database was restored.
			err = c.reload(ctx, room)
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

// pushRoom checks the membership after the page was read, which costs a query for each page. The feed and the room have no
// common order, so the feed's row may arrive after the messages that its user must not get.
func (c connection) pushRoom(ctx context.Context, room string, page msglog.Page) error {
	if member, err := c.isMember(ctx, room); err != nil || !member {
		c.device.Remove(room)
		return err
	}
	return c.send(room, page)
}

// reload tells the device to discard a room, or all rooms with the feed, and follows it from its start.
func (c connection) reload(ctx context.Context, room string) error {
	if err := c.send(room, msglog.Page{}); err != nil {
		return err
	}
	if room != Feed(c.user) {
		return c.follow(ctx, room, 0)
	}
	for other := range c.device.Cursors() {
		c.device.Remove(other)
	}
	return c.device.Add(room, 0)
}

// follow adds a room if the user is its member. A room that the gateway refuses does not end the connection.
func (c connection) follow(ctx context.Context, room string, cursor int64) error {
	if member, err := c.isMember(ctx, room); err != nil || !member {
		return err
	}
	if err := c.device.Add(room, cursor); err != nil {
		slog.WarnContext(ctx, "a device cannot follow a room", "error", err)
	}
	return nil
}

// isMember looks at the feed's latest row for a room.
func (c connection) isMember(ctx context.Context, room string) (bool, error) {
	const query = "SELECT COALESCE((SELECT kind FROM $T WHERE conversation = ? AND body = ? AND kind IN ('" + joined + "', '" + left + "') ORDER BY seq DESC LIMIT 1), '')"
	var kind string
	err := c.db.QueryRowContext(ctx, c.sql(query), Feed(c.user), []byte(room)).Scan(&kind)
	return kind == joined, err
}

// Badge counts the messages of others after a user's read position, up to 100. Log.UnreadUpTo would count the user's
// own too, because Config.Visible is the same for all users.
func (s *Server) Badge(ctx context.Context, room, user string, position int64) (n int, err error) {
	const query = "SELECT COUNT(*) FROM (SELECT seq FROM $T WHERE conversation = ? AND seq > ? AND " + visible +
		" AND sender <> ? ORDER BY seq LIMIT 100) unread"
	err = s.db.QueryRowContext(ctx, s.sql(query), room, position, user).Scan(&n)
	return n, err
}
