package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/cloudwego/prutal"
)

// The parts of etcd's rpc.proto and kv.proto that are used.
type (
	etcdTxn struct {
		Success []*etcdOp `protobuf:"bytes,2,rep"`
	}
	etcdOp struct {
		Put *etcdPut `protobuf:"bytes,2,opt"`
	}
	etcdPut struct {
		Key    string `protobuf:"bytes,1,opt"`
		PrevKV bool   `protobuf:"varint,4,opt"`
	}
	etcdTxnResponse struct {
		Responses []*struct {
			Put *struct {
				PrevKV *struct {
					Version uint64 `protobuf:"varint,4,opt"`
				} `protobuf:"bytes,2,opt"`
			} `protobuf:"bytes,2,opt"`
		} `protobuf:"bytes,3,rep"`
	}
	etcdStatus struct {
		Header *struct {
			MemberID uint64 `protobuf:"varint,2,opt"`
		} `protobuf:"bytes,1,opt"`
		Leader uint64 `protobuf:"varint,4,opt"`
	}
)

// grpcPrefix is the size of the compression flag and the length that precede a gRPC message.
const grpcPrefix = 5

// etcdClient is a minimal gRPC client built on net/http, which avoids depending on etcd's client
// library.
type etcdClient struct{ *http.Client }

func newEtcdClient(timeout time.Duration) etcdClient {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return etcdClient{&http.Client{Timeout: timeout, Transport: &http.Transport{Protocols: &protocols}}}
}

func (c etcdClient) isLeader(ctx context.Context, addr string) (bool, error) {
	var s etcdStatus
	err := c.call(ctx, addr, "Maintenance/Status", &struct{}{}, &s)
	return err == nil && s.Header != nil && s.Header.MemberID == s.Leader, err
}

// put writes distinct keys in one transaction and stores their new versions.
func (c etcdClient) put(ctx context.Context, addr string, keys []string, versions []uint64) error {
	var txn etcdTxn
	for _, key := range keys {
		txn.Success = append(txn.Success, &etcdOp{&etcdPut{Key: key, PrevKV: true}})
	}
	var reply etcdTxnResponse
	if err := c.call(ctx, addr, "KV/Txn", &txn, &reply); err != nil {
		return err
	}
	if len(reply.Responses) != len(keys) {
		return fmt.Errorf("etcd answered %d of %d puts", len(reply.Responses), len(keys))
	}
	for i, r := range reply.Responses {
		versions[i] = 1
		if r.Put != nil && r.Put.PrevKV != nil {
			versions[i] += r.Put.PrevKV.Version
		}
	}
	return nil
}

func (c etcdClient) call(ctx context.Context, addr, method string, in, out any) error {
	body, err := prutal.MarshalAppend(make([]byte, grpcPrefix), in)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-grpcPrefix))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/etcdserverpb."+method, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.Trailer.Get("Grpc-Status") != "0" || len(reply) < grpcPrefix {
		return fmt.Errorf("etcd %s failed: %s", method, cmp.Or(resp.Trailer.Get("Grpc-Message"), resp.Header.Get("Grpc-Message"), resp.Status))
	}
	return prutal.Unmarshal(reply[grpcPrefix:], out)
}
