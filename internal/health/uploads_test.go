package health

import (
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestSetsMustShareAFolder(t *testing.T) {
	for url, problems := range map[string]int{"s3://b/chat": 0, "s3://b/other": 1} {
		first, second := healthy(), healthy()
		first.Stores[0].Report, second.Stores[0].Report = &seqpb.NodeReport{UploadUrl: "s3://b/chat"}, &seqpb.NodeReport{UploadUrl: url}
		if got := checkUploads([]Set{{SetStatus: first}, {SetStatus: second}}); len(got) != problems {
			t.Errorf("%s: %v", url, got)
		}
	}
}
