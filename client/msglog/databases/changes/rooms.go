package changes

import (
	"context"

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

// Leave tells a user's devices to stop following a room.
func (s *Server) Leave(ctx context.Context, user, id, room string) error {
	return s.tell(ctx, user, id, left, room)
}

func (s *Server) tell(ctx context.Context, user, id, kind, room string) error {
	_, err := s.store(ctx, msglog.Entry{Conversation: Feed(user), ID: id, Body: []byte(room), Columns: map[string]string{"sender": user, "kind": kind}})
	return err
}

// Push sends a connected device the news of its user's feed and rooms, until ctx ends or an error occurs.
//
// The cursors are the device's. When it stores the cursor of a feed's page, it must also store the cursor 0 for each room
// that it has joined in that page.
func (s *Server) Push(ctx context.Context, gateway *msglog.Gateway, user string, cursors map[string]int64, send func(string, msglog.Page) error) error {
	device, err := gateway.Subscribe(map[string]int64{Feed(user): cursors[Feed(user)]})
	if err != nil {
		return err
	}
	defer device.Close()
	for room, cursor := range cursors {
		if room != Feed(user) {
			if err := s.follow(ctx, device, user, room, cursor); err != nil {
				return err
			}
		}
	}
	for {
		room, page, err := device.Next(ctx)
		if err != nil {
			return err
		}
		if room == Feed(user) {
			for _, m := range page.Messages {
				// The room is added from its start. To leave its history out, pass the cursor of Tail.
				if err := s.follow(ctx, device, user, string(m.Body), 0); err != nil {
					return err
				}
			}
		}
		if err := send(room, page); err != nil {
			return err
		}
	}
}

// follow adds or removes a room, according to the feed's latest row for it. A device that catches up must not get the
// messages of a room that its user has left since.
func (s *Server) follow(ctx context.Context, device *msglog.Device, user, room string, cursor int64) error {
	const query = "SELECT COALESCE((SELECT kind FROM messages WHERE conversation = ? AND body = ? ORDER BY seq DESC LIMIT 1), '')"
	var kind string
	if err := s.db.QueryRowContext(ctx, s.sql(query), Feed(user), []byte(room)).Scan(&kind); err != nil {
		return err
	}
	if kind == joined {
		return device.Add(room, cursor)
	}
	device.Remove(room)
	return nil
}

// Badge counts the messages of others after a user's read position, up to 100. Log.UnreadUpTo would count the user's
// own too, because Config.Visible is the same for all users.
func (s *Server) Badge(ctx context.Context, room, user string, position int64) (n int, err error) {
	const query = "SELECT COUNT(*) FROM (SELECT seq FROM messages WHERE conversation = ? AND seq > ? AND " + visible +
		" AND sender <> ? ORDER BY seq LIMIT 100) unread"
	err = s.db.QueryRowContext(ctx, s.sql(query), room, position, user).Scan(&n)
	return n, err
}
