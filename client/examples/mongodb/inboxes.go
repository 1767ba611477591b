// Package mongodb is an example of inboxes on MongoDB, with many writers for each inbox. Copy it into
// your application. docs/use/without-sql.md explains the design and its conditions.
//
// Each message is stored under the number of its predecessor, and only one message can follow another.
// An inbox therefore grows only at its end, whichever numbers are late, unused or in a gap.
package mongodb

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/seqsvr/seqsvr/client"
)

// Message is one document of an inbox.
type Message struct {
	UID int64 `bson:"uid"`
	// Prev is the Seq of the previous message in the inbox, or 0 for the first one. It is less than Seq.
	Prev int64  `bson:"prev"`
	Seq  int64  `bson:"seq"`
	ID   string `bson:"id"`
	Body []byte `bson:"body"`
}

// ErrConflict means that the inbox has another message with the same ID. Repeating the call does not help.
var ErrConflict = errors.New("another message has this ID, so this one is not stored")

// Inboxes stores the messages of all users in one collection. It is safe for concurrent use.
type Inboxes struct {
	numbers  *client.Client
	messages *mongo.Collection
}

// Open creates the indexes of the collection if they do not exist. The collection must have no
// collation, under which different IDs could be equal.
func Open(ctx context.Context, db *mongo.Database, collection string, numbers *client.Client) (*Inboxes, error) {
	// A single server acknowledges the concern "majority" before the message is on its disk.
	var hello struct {
		SetName string `bson:"setName"`
		Msg     string `bson:"msg"`
	}
	if err := db.RunCommand(ctx, bson.M{"hello": 1}).Decode(&hello); err != nil {
		return nil, err
	}
	if isRouter := hello.Msg == "isdbgrid"; hello.SetName == "" && !isRouter {
		return nil, errors.New("the server is not in a replica set, so a crash could lose acknowledged messages: start it with --replSet, even if it is the only member")
	}
	// Neither a writer nor a reader may rely on a message that a failover can undo.
	messages := db.Collection(collection, options.Collection().
		SetWriteConcern(writeconcern.Majority()).SetReadConcern(readconcern.Majority()).SetReadPreference(readpref.Primary()))
	_, err := messages.Indexes().CreateMany(ctx, []mongo.IndexModel{
		// A message has at most one successor.
		{Keys: bson.D{{Key: "uid", Value: 1}, {Key: "prev", Value: 1}}, Options: options.Index().SetUnique(true)},
		// A retry stores nothing, even if seqsvr has forgotten its request ID.
		{Keys: bson.D{{Key: "uid", Value: 1}, {Key: "id", Value: 1}}, Options: options.Index().SetUnique(true)},
		// Readers follow the numbers.
		{Keys: bson.D{{Key: "uid", Value: 1}, {Key: "seq", Value: 1}}},
	})
	if err != nil {
		return nil, err
	}
	return &Inboxes{numbers, messages}, nil
}

// Append stores a message at the end of an inbox, and returns its number. After an error other than
// ErrConflict, the message may or may not be stored: repeat the call with the same ID.
func (in *Inboxes) Append(ctx context.Context, uid int64, id string, body []byte) (int64, error) {
	body = append([]byte{}, body...) // Only a retraction makes a body null.
	key := client.UID(uint64(uid))
	number, err := in.numbers.Alloc(ctx, key, client.WithRequestIDText(id))
	if err != nil {
		return 0, err
	}
	last, err := in.lastNumber(ctx, uid)
	if err != nil {
		return 0, err
	}
	for {
		var collision error
		if number.First > last {
			_, collision = in.messages.InsertOne(ctx, Message{UID: uid, Prev: last, Seq: number.First, ID: id, Body: body})
			if collision == nil {
				return number.First, nil
			}
			if !mongo.IsDuplicateKeyError(collision) {
				return 0, collision
			}
		}
		// Either an earlier attempt has stored this message, or another message has come first.
		if stored, err := in.findStored(ctx, uid, id, body); stored != 0 || err != nil {
			return stored, err
		}
		before := last
		if last, err = in.lastNumber(ctx, uid); err != nil {
			return 0, err
		}
		if collision != nil && last == before {
			return 0, collision // No message has come first, so another unique index has refused this one.
		}
		if number.First <= last {
			// Readers may be past this number. The request ID would only return it again.
			if number, err = in.numbers.Alloc(ctx, key); err != nil {
				return 0, err
			}
			if number.First <= last {
				return 0, fmt.Errorf("inbox %d has number %d, but seqsvr has issued only %d: advance the counter", uid, last, number.First)
			}
		}
	}
}

// findStored returns the number of the message with an ID, or 0 if there is none. A retracted message
// has a null body, and nothing left to compare.
func (in *Inboxes) findStored(ctx context.Context, uid int64, id string, body []byte) (int64, error) {
	var m Message
	err := in.messages.FindOne(ctx, bson.M{"uid": uid, "id": id}).Decode(&m)
	switch {
	case errors.Is(err, mongo.ErrNoDocuments):
		return 0, nil
	case err == nil && m.Body != nil && !bytes.Equal(m.Body, body):
		return 0, ErrConflict
	}
	return m.Seq, err
}

// lastNumber returns the number of an inbox's last message, or 0 if it has none.
func (in *Inboxes) lastNumber(ctx context.Context, uid int64) (int64, error) {
	var m Message
	err := in.messages.FindOne(ctx, bson.M{"uid": uid}, options.FindOne().SetSort(bson.M{"seq": -1}).SetProjection(bson.M{"seq": 1})).Decode(&m)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return 0, nil
	}
	return m.Seq, err
}

// Read returns up to limit messages after the cursor, in order. The cursor is the Seq of the last
// message that the reader has, or 0. Read does not follow Prev, because after a restore of the database,
// a new message can follow one that is below a reader's cursor.
func (in *Inboxes) Read(ctx context.Context, uid, cursor, limit int64) ([]Message, error) {
	found, err := in.messages.Find(ctx, bson.M{"uid": uid, "seq": bson.M{"$gt": cursor}}, options.Find().SetSort(bson.M{"seq": 1}).SetLimit(limit))
	if err != nil {
		return nil, err
	}
	var page []Message
	err = found.All(ctx, &page)
	return page, err
}
