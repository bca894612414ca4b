// Package wire compares our encoding of the etcd v3 interface with that of etcd's own modules.
package wire

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"testing"

	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
)

// Our files, and the descriptors that they must equal.
var files = map[string]protoreflect.FileDescriptor{
	"auth":       authpb.File_auth_proto,
	"health":     grpc_health_v1.File_grpc_health_v1_health_proto,
	"kv":         mvccpb.File_kv_proto,
	"rpc":        etcdserverpb.File_rpc_proto,
	"v3election": v3electionpb.File_v3election_proto,
	"v3lock":     v3lockpb.File_v3lock_proto,
}

func repoRoot(t *testing.T) string {
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(here, "..", "..", "..", "..")
}

func describeEnum(enum protoreflect.EnumDescriptor, facts map[string]string) {
	for i := 0; i < enum.Values().Len(); i++ {
		value := enum.Values().Get(i)
		facts[fmt.Sprintf("enum %s %s", enum.FullName(), value.Name())] = fmt.Sprint(value.Number())
	}
}

func describeField(field protoreflect.FieldDescriptor) string {
	fact := fmt.Sprintf("%d %s %s json=%s presence=%t packed=%t map=%t", field.Number(), field.Cardinality(), field.Kind(),
		field.JSONName(), field.HasPresence(), field.IsPacked(), field.IsMap())
	if field.Message() != nil {
		fact += " of " + string(field.Message().FullName())
	}
	if field.Enum() != nil {
		fact += " of " + string(field.Enum().FullName())
	}
	if field.ContainingOneof() != nil {
		fact += " in " + string(field.ContainingOneof().Name())
	}
	return fact
}

func describeMessage(message protoreflect.MessageDescriptor, facts map[string]string) {
	facts["message "+string(message.FullName())] = "there"
	for i := 0; i < message.Fields().Len(); i++ {
		field := message.Fields().Get(i)
		facts["field "+string(field.FullName())] = describeField(field)
	}
	for i := 0; i < message.Enums().Len(); i++ {
		describeEnum(message.Enums().Get(i), facts)
	}
	for i := 0; i < message.Messages().Len(); i++ {
		describeMessage(message.Messages().Get(i), facts)
	}
}

// describe returns everything that a client can notice, with one line for each item.
func describe(file protoreflect.FileDescriptor) map[string]string {
	facts := map[string]string{"package": string(file.Package()), "syntax": file.Syntax().String()}
	for i := 0; i < file.Messages().Len(); i++ {
		describeMessage(file.Messages().Get(i), facts)
	}
	for i := 0; i < file.Enums().Len(); i++ {
		describeEnum(file.Enums().Get(i), facts)
	}
	for i := 0; i < file.Services().Len(); i++ {
		service := file.Services().Get(i)
		for j := 0; j < service.Methods().Len(); j++ {
			method := service.Methods().Get(j)
			facts["method "+string(method.FullName())] = fmt.Sprintf("%s %t to %s %t", method.Input().FullName(),
				method.IsStreamingClient(), method.Output().FullName(), method.IsStreamingServer())
		}
	}
	return facts
}

func differences(ours, theirs map[string]string) []string {
	var all []string
	for name, fact := range theirs {
		if ours[name] != fact {
			all = append(all, fmt.Sprintf("%s: %q, and etcd's is %q", name, ours[name], fact))
		}
	}
	for name, fact := range ours {
		if _, there := theirs[name]; !there {
			all = append(all, fmt.Sprintf("%s: %q, which etcd has not", name, fact))
		}
	}
	sort.Strings(all)
	return all
}

// Only we have these fields: an etcd ignores them.
var extensions = []string{
	"field etcdserverpb.SnapshotRequest.own_format",
	"field etcdserverpb.SnapshotRequest.client_reports",
	"field etcdserverpb.SnapshotRequest.accepts_stale",
	"field etcdserverpb.SnapshotResponse.omitted_quota_count",
	"field etcdserverpb.SnapshotResponse.is_stale",
}

// compile returns the descriptors of our files.
func compile(t *testing.T) *protoregistry.Files {
	root := repoRoot(t)
	set := filepath.Join(t.TempDir(), "set")
	arguments := []string{"--proto_path=" + root, "--include_imports", "--descriptor_set_out=" + set}
	for name := range files {
		arguments = append(arguments, filepath.Join(root, "proto", "etcd", name+".proto"))
	}
	arguments = append(arguments, filepath.Join(root, "proto", "etcd_files.proto"))
	if out, err := exec.Command("protoc-c", arguments...).CombinedOutput(); err != nil {
		t.Fatalf("protoc-c: %v\n%s", err, out)
	}
	content, err := os.ReadFile(set)
	if err != nil {
		t.Fatal(err)
	}
	var parsed descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(content, &parsed); err != nil {
		t.Fatal(err)
	}
	ours, err := protodesc.NewFiles(&parsed)
	if err != nil {
		t.Fatal(err)
	}
	return ours
}

func TestDescriptorsAreEqual(t *testing.T) {
	ours := compile(t)
	compared := 0
	for name, theirs := range files {
		file, err := ours.FindFileByPath("proto/etcd/" + name + ".proto")
		if err != nil {
			t.Fatal(err)
		}
		facts := describe(file)
		for _, extension := range extensions {
			delete(facts, extension)
		}
		compared += len(facts)
		if found := differences(facts, describe(theirs)); len(found) > 0 {
			t.Errorf("%s.proto:\n%s", name, strings.Join(found, "\n"))
		}
	}
	if compared < 400 {
		t.Errorf("only %d facts were compared", compared)
	}
	t.Logf("%d facts are equal", compared)

	// The comparison must notice a difference in a single field's number.
	changed := describe(files["kv"])
	changed["field mvccpb.KeyValue.lease"] = strings.Replace(changed["field mvccpb.KeyValue.lease"], "6", "7", 1)
	if len(differences(changed, describe(files["kv"]))) != 1 {
		t.Error("a changed number wasn't noticed")
	}
}

// encoding returns a name that kinds with the same encoding share.
func encoding(kind protoreflect.Kind) string {
	switch kind {
	case protoreflect.StringKind, protoreflect.MessageKind:
		return protoreflect.BytesKind.String()
	case protoreflect.EnumKind:
		return protoreflect.Uint64Kind.String()
	}
	return kind.String()
}

// checkSubset checks that etcd's message has each field of ours, with the same name, number and encoding.
func checkSubset(t *testing.T, ours, theirs protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) {
	seen[ours.FullName()] = true
	for i := 0; i < ours.Fields().Len(); i++ {
		field := ours.Fields().Get(i)
		other := theirs.Fields().ByNumber(field.Number())
		if other == nil || other.Name() != field.Name() || other.IsList() != field.IsList() ||
			encoding(other.Kind()) != encoding(field.Kind()) || (field.Message() != nil && other.Message() == nil) {
			t.Errorf("%s differs from field %d of %s", field.FullName(), field.Number(), theirs.FullName())
		} else if field.Message() != nil {
			checkSubset(t, field.Message(), other.Message(), seen)
		}
	}
}

func TestMessagesInFilesAreSubsets(t *testing.T) {
	file, err := compile(t).FindFileByPath("proto/etcd_files.proto")
	if err != nil {
		t.Fatal(err)
	}
	// etcd 3.7 has no descriptor for a v2 request. In etcd_replay_cases.py, etcd 3.4 writes one.
	seen := map[protoreflect.FullName]bool{"etcd_files.V2Request": true}
	for name, theirs := range map[protoreflect.Name]proto.Message{
		"Lease":               &leasepb.Lease{},
		"User":                &authpb.User{},
		"Record":              &walpb.Record{},
		"Entry":               &raftpb.Entry{},
		"Snapshot":            &walpb.Snapshot{},
		"Metadata":            &etcdserverpb.Metadata{},
		"ConfChange":          &raftpb.ConfChange{},
		"InternalRaftRequest": &etcdserverpb.InternalRaftRequest{},
	} {
		checkSubset(t, file.Messages().ByName(name), theirs.ProtoReflect().Descriptor(), seen)
	}
	for i := 0; i < file.Messages().Len(); i++ {
		if name := file.Messages().Get(i).FullName(); !seen[name] {
			t.Errorf("%s wasn't compared", name)
		}
	}
}
