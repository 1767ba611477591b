package client

// removalsMax and keyBytesMax keep a request below 64 KiB, the lowest max_message_bytes of a node.
const (
	removalsMax = 4 << 10
	keyBytesMax = 40 << 10
)

// requestBytes is the most that a key adds to a request.
func (k *watchedKey) requestBytes() int { return max(10, len(k.key.text)+3) }

// keyQueues keeps joins from waiting behind a million keys that are being resent.
type keyQueues struct{ joins, resent keyQueue }

func (q *keyQueues) add(keys ...*watchedKey) {
	for _, k := range keys {
		if k.seen {
			q.resent = append(q.resent, k)
		} else {
			q.joins = append(q.joins, k)
		}
	}
}

func (q *keyQueues) len() int { return len(q.joins) + len(q.resent) }

// keyQueue holds keys that wait to be sent.
type keyQueue []*watchedKey

// take removes up to limit keys from the queue, as long as they fit in a request.
func (q *keyQueue) take(limit int) (keys []*watchedKey) {
	for bytes := 0; len(*q) > 0 && len(keys) < limit && bytes < keyBytesMax; {
		if k := (*q)[0]; !k.removed {
			keys, bytes = append(keys, k), bytes+k.requestBytes()
		}
		*q = (*q)[1:]
	}
	if len(*q) == 0 {
		*q = nil
	}
	return keys
}

// cut removes up to limit keys from the queue, including those that are no longer watched.
func (q *keyQueue) cut(limit int) []*watchedKey {
	keys := (*q)[:min(len(*q), limit)]
	*q = (*q)[len(keys):]
	if len(*q) == 0 {
		*q = nil
	}
	return keys
}
