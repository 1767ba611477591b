package rpc

import (
	"reflect"
	"strings"

	"github.com/cloudwego/kitex/pkg/streaming"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// repeatsText lists the services whose replies repeat text from earlier calls, such as the audit log.
var repeatsText = map[string]bool{"Admin": true, "SetAdmin": true, "Control": true}

// validTextStream replaces invalid UTF-8 in replies. Kitex accepts such text, and the stores may hold
// some, but other gRPC libraries refuse the whole message.
type validTextStream struct{ streaming.Stream }

func (s validTextStream) SendMsg(m any) error {
	return s.Stream.SendMsg(withValidText(reflect.ValueOf(m)).Interface())
}

// withValidText returns a copy, because a reply may share its lists with the replicated state.
func withValidText(v reflect.Value) reflect.Value {
	t := v.Type()
	switch {
	case v.IsZero():
	case t == reflect.TypeFor[*seqpb.Cutover]():
		// Redis keys are bytes. With a changed pattern, seqctl would import the wrong counters.
	case t.Kind() == reflect.String:
		return reflect.ValueOf(strings.ToValidUTF8(v.String(), "\uFFFD"))
	case t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct:
		message := reflect.New(t.Elem())
		message.Elem().Set(v.Elem())
		for _, field := range message.Elem().Fields() {
			if field.CanSet() {
				field.Set(withValidText(field))
			}
		}
		return message
	case t.Kind() == reflect.Slice && (t.Elem().Kind() == reflect.String || t.Elem().Kind() == reflect.Pointer):
		list := reflect.MakeSlice(t, v.Len(), v.Len())
		for i := range v.Len() {
			list.Index(i).Set(withValidText(v.Index(i)))
		}
		return list
	case t.Kind() == reflect.Map:
		entries := reflect.MakeMap(t)
		for key, value := range v.Seq2() {
			entries.SetMapIndex(withValidText(key), withValidText(value))
		}
		return entries
	}
	return v
}
