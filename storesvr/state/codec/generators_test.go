package codec

import (
	"math"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func genNum[T ~uint8 | ~uint16 | ~uint32 | ~uint64](most uint64) *rapid.Generator[T] {
	return rapid.Map(rapid.Uint64Range(0, most), func(v uint64) T { return T(v) })
}

var (
	genSeq      = genNum[terms.Seq](uint64(terms.MaxSeq))
	genEpoch    = genNum[terms.Epoch](math.MaxUint64)
	genSession  = genNum[terms.SessionID](math.MaxUint64)
	genSection  = genNum[terms.Section](math.MaxUint32)
	genInc      = genNum[terms.Incarnation](math.MaxUint32)
	genBatch    = genNum[terms.BatchSeq](math.MaxUint64)
	genText     = rapid.String()
	genDuration = rapid.Map(rapid.Int64Range(0, math.MaxInt64), func(v int64) time.Duration { return time.Duration(v) })
	genKey      = rapid.Custom(func(t *rapid.T) terms.Key {
		k := terms.Key{Space: genNum[terms.SpaceID](math.MaxUint16).Draw(t, "space"), Hi: rapid.Uint64().Draw(t, "hi")}
		if rapid.Bool().Draw(t, "name") {
			k.Lo = rapid.Uint64().Draw(t, "lo")
		}
		return k
	})
	genOp = rapid.Custom(func(t *rapid.T) state.Op {
		op := state.Op{Epoch: genEpoch.Draw(t, "epoch")}
		switch rapid.IntRange(0, 4).Draw(t, "kind") {
		case 0:
			op.Kind, op.Key = state.OpReserve, genKey.Draw(t, "key")
			op.Cur, op.Step = genSeq.Draw(t, "cur"), genSeq.Draw(t, "step")
		case 1:
			op.Kind, op.Key, op.Cur = state.OpReleaseKey, genKey.Draw(t, "key"), genSeq.Draw(t, "cur")
		case 2:
			op.Kind, op.Section, op.Next = state.OpRelease, genSection.Draw(t, "section"), genSession.Draw(t, "next")
		case 4:
			op.Kind, op.Key, op.Cur = state.OpAdvance, genKey.Draw(t, "key"), genSeq.Draw(t, "cur")
			op.To, op.IfNone = genSeq.Draw(t, "to"), rapid.Bool().Draw(t, "if none")
		case 3:
			op.Kind, op.Move, op.Part = state.OpVacate, genMove.Draw(t, "move"), genPart.Draw(t, "part")
		}
		return op
	})
	genAssignment = rapid.Custom(func(t *rapid.T) state.Assignment {
		return state.Assignment{Section: genSection.Draw(t, "section"), To: genSession.Draw(t, "to")}
	})
	genStore = rapid.Custom(func(t *rapid.T) state.StoreNode {
		return state.StoreNode{ID: genText.Draw(t, "id"), RaftAddr: genText.Draw(t, "raft"), RPCAddr: genText.Draw(t, "rpc"), HTTPAddr: genText.Draw(t, "http")}
	})
	genSpace = rapid.Custom(func(t *rapid.T) terms.Space {
		return terms.Space{
			ID: genNum[terms.SpaceID](math.MaxUint16).Draw(t, "id"), Name: genText.Draw(t, "name"),
			Kind: genNum[terms.Kind](255).Draw(t, "kind"), MaxUID: rapid.Uint64().Draw(t, "max uid"),
		}
	})
	genSessionState = rapid.Custom(func(t *rapid.T) state.SessionState {
		return state.SessionState{
			ID: genSession.Draw(t, "id"), Incarnation: genInc.Draw(t, "inc"), Acted: genInc.Draw(t, "acted"), LastBatch: genBatch.Draw(t, "batch"),
			Node: genText.Draw(t, "node"), Addr: genText.Draw(t, "addr"), RedisAddr: genText.Draw(t, "redis"),
			HTTPAddr: genText.Draw(t, "http"), Version: genText.Draw(t, "version"),
			Leaving: rapid.Bool().Draw(t, "leaving"), Changed: rapid.Uint64().Draw(t, "changed"),
		}
	})
	genGaps = rapid.Custom(func(t *rapid.T) []state.Gap {
		var gaps []state.Gap
		last := uint64(0)
		for range rapid.IntRange(0, state.GapsMax).Draw(t, "gaps") {
			from := rapid.Uint64Range(last+1, last+1<<rapid.IntRange(0, 50).Draw(t, "bits")).Draw(t, "from")
			last = from + rapid.Uint64Range(0, 1<<50).Draw(t, "length")
			gaps = append(gaps, state.Gap{
				From: terms.Seq(from), To: terms.Seq(last), Cause: genNum[state.Cause](255).Draw(t, "cause"),
				Epoch: genEpoch.Draw(t, "epoch"), Merged: rapid.Bool().Draw(t, "merged"),
			})
		}
		return gaps
	})
	genCommand = rapid.OneOf(
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Genesis{
				Cluster: genText.Draw(t, "cluster"), ClusterID: genText.Draw(t, "id"), Set: genText.Draw(t, "set"),
				Sections: rapid.Uint32().Draw(t, "sections"), Spaces: someOf(t, genSpace),
				Directory: rapid.Bool().Draw(t, "directory"), Ranges: someOf(t, genRange),
				BootstrapID: genText.Draw(t, "founding"), Key: genText.Draw(t, "key"), Closed: genText.Draw(t, "closed"), Lease: genDuration.Draw(t, "lease"),
			}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.PutStore{Node: genStore.Draw(t, "store")} }),
		rapid.Custom(func(t *rapid.T) state.Command { return state.DropStore{ID: genText.Draw(t, "store")} }),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Register{
				Node: genText.Draw(t, "node"), Addr: genText.Draw(t, "addr"), RedisAddr: genText.Draw(t, "redis"),
				HTTPAddr: genText.Draw(t, "http"), Version: genText.Draw(t, "version"),
			}
		}),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Resume{
				Session: genSession.Draw(t, "session"), From: genInc.Draw(t, "from"), Addr: genText.Draw(t, "addr"),
				RedisAddr: genText.Draw(t, "redis"), HTTPAddr: genText.Draw(t, "http"), Version: genText.Draw(t, "version"),
				Acked: genBatch.Draw(t, "acked"), Sent: genBatch.Draw(t, "sent"),
			}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.Close{Reason: genText.Draw(t, "reason")} }),
		rapid.Custom(func(t *rapid.T) state.Command { return state.Reopen{Margin: genSeq.Draw(t, "margin")} }),
		rapid.Custom(func(t *rapid.T) state.Command { return state.SetLease{TTL: genDuration.Draw(t, "ttl")} }),
		rapid.Custom(func(t *rapid.T) state.Command { return state.SettleLease{TTL: genDuration.Draw(t, "ttl")} }),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Compare{After: genKey.Draw(t, "after"), Limit: rapid.Uint32().Draw(t, "limit")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Expire{Session: genSession.Draw(t, "s"), Incarnation: genInc.Draw(t, "inc")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Leave{Session: genSession.Draw(t, "s"), Incarnation: genInc.Draw(t, "inc"), Done: rapid.Bool().Draw(t, "done")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.Assign{Assignments: someOf(t, genAssignment)} }),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.SetDraining{Node: genText.Draw(t, "node"), Draining: rapid.Bool().Draw(t, "draining")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Settle{Section: genSection.Draw(t, "s"), Epoch: genEpoch.Draw(t, "e"), Keys: someOf(t, genKey), Done: rapid.Bool().Draw(t, "done")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.Batch{Session: genSession.Draw(t, "s"), Incarnation: genInc.Draw(t, "inc"), Seq: genBatch.Draw(t, "seq"), Acked: genBatch.Draw(t, "acked"), Ops: someOf(t, genOp)}
		}),
	)
	genAnyCommand = rapid.OneOf(genCommand, genSetCommand, genUsersCommand)
	genReply      = rapid.Custom(func(t *rapid.T) state.Reply {
		r := state.Reply{Refusal: genNum[state.Refusal](255).Draw(t, "refusal"), Applied: someOf(t, genAssignment)}
		if rapid.Bool().Draw(t, "session") {
			r.Session = genSessionState.Draw(t, "session")
		}
		r.Owned = someOf(t, rapid.Custom(func(t *rapid.T) state.OwnedSection {
			return state.OwnedSection{Section: genSection.Draw(t, "section"), Epoch: genEpoch.Draw(t, "epoch")}
		}))
		r.Results = someOf(t, rapid.Custom(func(t *rapid.T) state.OpResult {
			res := state.OpResult{
				Refusal: genNum[state.Refusal](resultRefusalMask).Draw(t, "refusal"), Floor: genSeq.Draw(t, "floor"),
				Bound: genSeq.Draw(t, "bound"), SectionEpoch: genEpoch.Draw(t, "epoch"),
			}
			if rapid.Bool().Draw(t, "gap") {
				res.GapFrom = terms.Seq(rapid.Uint64Range(1, uint64(terms.MaxSeq)).Draw(t, "from"))
				res.GapTo = terms.Seq(rapid.Uint64Range(uint64(res.GapFrom), uint64(terms.MaxSeq)).Draw(t, "to"))
				res.GapCause = genNum[state.Cause](255).Draw(t, "cause")
			}
			return res
		}))
		if rapid.Bool().Draw(t, "directory's") {
			r.Move, r.Detail = genMove.Draw(t, "move"), genText.Draw(t, "detail")
		}
		return r
	})
)

// someOf generates up to 5 values. It returns nil for an empty list, as the decoders do.
func someOf[T any](t *rapid.T, g *rapid.Generator[T]) []T {
	s := rapid.SliceOfN(g, 0, 5).Draw(t, "some")
	if len(s) == 0 {
		return nil
	}
	return s
}

var (
	genMove  = genNum[sets.MoveID](math.MaxUint64)
	genPart  = genNum[sets.Part](math.MaxUint32)
	genRange = rapid.Custom(func(t *rapid.T) sets.Range {
		lo := rapid.Uint64().Draw(t, "lo")
		return sets.Range{
			Space: genNum[terms.SpaceID](math.MaxUint16).Draw(t, "space"),
			Lo:    terms.Position(lo), Last: terms.Position(rapid.Uint64Range(lo, math.MaxUint64).Draw(t, "last")),
		}
	})
	genKeyed = rapid.Custom(func(t *rapid.T) state.KeyedRecord {
		kr := state.KeyedRecord{Key: genKey.Draw(t, "key"), Floor: genSeq.Draw(t, "floor"), Gaps: genGaps.Draw(t, "gaps")}
		kr.Bound = kr.Floor
		if rapid.Bool().Draw(t, "at risk") {
			kr.Epoch = genEpoch.Draw(t, "epoch")
			kr.Bound = terms.Seq(rapid.Uint64Range(uint64(kr.Floor), uint64(terms.MaxSeq)).Draw(t, "bound"))
		}
		return kr
	})
	genPublished = rapid.Custom(func(t *rapid.T) sets.Published {
		if rapid.Bool().Draw(t, "none") {
			return sets.Published{}
		}
		d := sets.NewDirectory("s1", terms.DefaultSpaces())
		if err := d.CreateSet("s2", []string{"a:1", "b:2"}); err != nil {
			t.Fatal(err)
		}
		lo := terms.Position(rapid.Uint64Range(0, terms.DefaultMaxUID).Draw(t, "lo"))
		last := terms.Position(rapid.Uint64Range(uint64(lo), terms.DefaultMaxUID).Draw(t, "last"))
		m, err := d.Map.Give(sets.Range{Space: 1, Lo: lo, Last: last}, "s1", "s2")
		if err != nil {
			t.Fatal(err)
		}
		d.Map = m
		if rapid.Bool().Draw(t, "another space") {
			if err := d.AddSpace(terms.Space{Name: "inbox", Kind: terms.KindName}, terms.DefaultSpaces()); err != nil {
				t.Fatal(err)
			}
		}
		return d.Published
	})
	genStores     = rapid.Custom(func(t *rapid.T) []string { return someOf(t, genText) })
	genMS         = rapid.Int64()
	genSetCommand = rapid.Custom(func(t *rapid.T) state.Command {
		m, p, r := genMove.Draw(t, "move"), genPart.Draw(t, "part"), genRange.Draw(t, "range")
		text := genText.Draw(t, "text")
		all := []func() state.Command{
			func() state.Command { return state.PutMap{Published: genPublished.Draw(t, "map")} },
			func() state.Command { return state.Freeze{Move: m, Part: p, Range: r, To: text} },
			func() state.Command { return state.Thaw{Move: m, Part: p, Forced: rapid.Bool().Draw(t, "forced")} },
			func() state.Command { return state.Seal{Move: m, Part: p} },
			func() state.Command { return state.Drop{Move: m, Part: p, Published: genPublished.Draw(t, "map")} },
			func() state.Command {
				return state.Import{Move: m, Part: p, Range: r, From: text, Records: someOf(t, genKeyed), Untouched: genSeq.Draw(t, "untouched")}
			},
			func() state.Command { return state.Activate{Move: m, Part: p, Published: genPublished.Draw(t, "map")} },
			func() state.Command { return state.Discard{Move: m, Part: p} },
			func() state.Command { return state.EndMove{Move: m} },
			func() state.Command { return state.Sweep{Keys: someOf(t, genKey)} },
			func() state.Command {
				return state.AddSpace{Space: terms.Space{ID: terms.SpaceID(rapid.Uint16().Draw(t, "id")), Name: text, Kind: terms.KindUID, MaxUID: rapid.Uint64().Draw(t, "largest")}}
			},
			func() state.Command { return state.CreateSet{Name: text, Stores: genStores.Draw(t, "stores")} },
			func() state.Command { return state.UpdateSet{Name: text, Stores: genStores.Draw(t, "stores")} },
			func() state.Command { return state.RetireSet{Name: text} },
			func() state.Command {
				return state.StartMove{From: text, To: text, Ranges: someOf(t, genRange), NowMS: genMS.Draw(t, "now")}
			},
			func() state.Command { return state.OpenPart{Move: m, Part: p, Range: r} },
			func() state.Command {
				return state.CommitPart{Move: m, Part: p, Keys: rapid.Uint64().Draw(t, "keys"), Checksum: rapid.Uint64().Draw(t, "sum"), FrozenUS: rapid.Uint32().Draw(t, "us")}
			},
			func() state.Command { return state.AbortPart{Move: m, Part: p, Reason: text} },
			func() state.Command { return state.EndPart{Move: m, Part: p, NowMS: genMS.Draw(t, "now")} },
			func() state.Command { return state.AbortMove{Move: m, Reason: text, NowMS: genMS.Draw(t, "now")} },
		}
		return all[rapid.IntRange(0, len(all)-1).Draw(t, "which")]()
	})
)

var (
	genUser = rapid.Custom(func(t *rapid.T) access.User {
		u := access.User{
			Name: genText.Draw(t, "name"), Role: genNum[access.Role](255).Draw(t, "role"), Space: genText.Draw(t, "space"),
			Prefix: genText.Draw(t, "prefix"), Rate: rapid.Uint32().Draw(t, "rate"),
		}
		u.Token[rapid.IntRange(0, 31).Draw(t, "at")] = rapid.Byte().Draw(t, "token")
		return u
	})
	// The state machine truncates event strings to 240 bytes.
	genShortText = rapid.StringN(-1, -1, 240)
	genEvent     = rapid.Custom(func(t *rapid.T) state.Event {
		return state.Event{
			TimeMS: genMS.Draw(t, "time"), Kind: genShortText.Draw(t, "kind"), Set: genShortText.Draw(t, "set"), About: genShortText.Draw(t, "about"),
			User: genShortText.Draw(t, "user"), From: genShortText.Draw(t, "from"), Detail: genShortText.Draw(t, "detail"), Failed: rapid.Bool().Draw(t, "failed"),
		}
	})
	genUsersCommand = rapid.OneOf(
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.PutUser{User: genUser.Draw(t, "user"), Key: genText.Draw(t, "key")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.DropUser{Name: genText.Draw(t, "user")} }),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.BeginCutover{Cutover: access.Cutover{
				ID: genText.Draw(t, "id"), Addr: genText.Draw(t, "addr"), User: genText.Draw(t, "user"), Password: genText.Draw(t, "password"),
				DB: rapid.Uint32().Draw(t, "db"), TLS: rapid.Bool().Draw(t, "tls"), Pattern: genText.Draw(t, "pattern"), Names: genText.Draw(t, "names"),
			}, Key: genText.Draw(t, "key")}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.EndCutover{ID: genText.Draw(t, "id")} }),
		rapid.Custom(func(t *rapid.T) state.Command {
			return state.PutUsers{Users: access.Users{Version: rapid.Uint64Range(1, 1<<40).Draw(t, "version"), Key: "k", List: []access.User{{Name: "boss", Role: access.Admin, Token: access.HashToken("b")}}}}
		}),
		rapid.Custom(func(t *rapid.T) state.Command { return state.Note{Events: someOf(t, genEvent)} }),
	)
)
