package main

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strconv"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// A template is an encoded object with slots of a fixed size for everything that differs between objects. Rendering
// it takes a few microseconds, and depends only on the object's id and version. So a reader verifies every byte by
// rendering the object again.
type template struct {
	bytes []byte
	slots []slot
}

type slot struct {
	offset, length int
	kind           slotKind
	seed           uint32 // random slots with the same kind and seed have the same content
}

type slotKind int

const (
	perDeployment slotKind = iota // random hexadecimal digits that all replicas share
	perObject                     // random digits that all versions share
	perVersion                    // random digits
	serial                        // the object's id, scrambled
	createdAt                     // seconds since 1970, as a varint
	updatedAt
)

const (
	serialDigits  = 8
	serialFactor  = 0x9e3779b1
	serialInverse = 0x0e8b2f51 // of serialFactor, modulo 2^32
	firstSecond   = 1_790_000_000
)

func blank(kind slotKind, name string, length int) template {
	return template{make([]byte, length), []slot{{0, length, kind, crc32.ChecksumIEEE([]byte(name))}}}
}

// join concatenates strings and templates.
func join(parts ...any) (joined template) {
	for _, part := range parts {
		if text, ok := part.(string); ok {
			part = template{bytes: []byte(text)}
		}
		for _, s := range part.(template).slots {
			s.offset += len(joined.bytes)
			joined.slots = append(joined.slots, s)
		}
		joined.bytes = append(joined.bytes, part.(template).bytes...)
	}
	return joined
}

// field returns a length-delimited protobuf field.
func field(number protowire.Number, parts ...any) template {
	content := join(parts...)
	tag := protowire.AppendTag(nil, number, protowire.BytesType)
	return join(string(protowire.AppendVarint(tag, uint64(len(content.bytes)))), content)
}

func integer(number protowire.Number, value uint64) template {
	return template{bytes: protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), value)}
}

func timestamp(number protowire.Number, kind slotKind) template {
	return field(number, "\x08", blank(kind, "", protowire.SizeVarint(firstSecond)), integer(2, 0))
}

// scramble is the output function of SplitMix64.
func scramble(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// fillRandom writes random hexadecimal digits, eight at a time.
func fillRandom(digits []byte, seed uint64) {
	const ones = 0x0101010101010101
	var word [8]byte
	for i := 0; i < len(digits); i += len(word) {
		nibbles := scramble(seed+uint64(i)) & (15 * ones)
		isLetter := (nibbles + 6*ones) >> 4 & ones
		binary.LittleEndian.PutUint64(word[:], nibbles+'0'*ones+isLetter*('a'-'0'-10))
		copy(digits[i:], word[:])
	}
}

// render appends the object to buffer.
func (t template) render(buffer []byte, deployment, id int, version int64) []byte {
	start := len(buffer)
	buffer = append(buffer, t.bytes...)
	for _, s := range t.slots {
		content, seed := buffer[start+s.offset:][:s.length], uint64(s.seed)<<32
		switch s.kind {
		case perDeployment:
			fillRandom(content, scramble(seed|uint64(deployment)))
		case perObject:
			fillRandom(content, scramble(seed|uint64(id)))
		case perVersion:
			fillRandom(content, scramble(scramble(seed|uint64(id))+uint64(version)))
		case serial:
			hex.Encode(content, binary.BigEndian.AppendUint32(nil, uint32(id)*serialFactor))
		case createdAt:
			binary.PutUvarint(content, firstSecond+uint64(id))
		case updatedAt:
			binary.PutUvarint(content, firstSecond+uint64(id)+7*uint64(version))
		}
	}
	return buffer
}

// A resource is all objects of one type. Their ids start at 0, and their versions at 1, as in the store.
type resource struct {
	prefix       string
	name         template // the rest of the key; ends with the serial
	first, later template // the value of version 1, and of all others
}

func (r *resource) key(id int) []byte {
	return r.name.render([]byte(r.prefix), id / *replicas, id, 0)
}

// end returns the first key after the resource's keys.
func (r *resource) end() []byte {
	return []byte(r.prefix[:len(r.prefix)-1] + "0")
}

var encryption = func() cipher.Block {
	key := sha256.Sum256(nil)
	return must(aes.NewCipher(key[:16]))
}()

// value returns the value of an object. It overwrites buffer, and reuses its memory.
func (r *resource) value(buffer []byte, id int, version int64) []byte {
	t := r.later
	if version == 1 {
		t = r.first
	}
	buffer = t.render(buffer[:0], id / *replicas, id, version)
	if *compressed {
		buffer = compress(buffer)
	}
	if *opaque {
		var nonce [aes.BlockSize]byte
		binary.BigEndian.PutUint32(nonce[0:], uint32(len(r.prefix)))
		binary.BigEndian.PutUint32(nonce[4:], uint32(id))
		binary.BigEndian.PutUint32(nonce[8:], uint32(version))
		cipher.NewCTR(encryption, nonce[:]).XORKeyStream(buffer, buffer)
	}
	return buffer
}

// A verifier compares what the store returns with what was written. Goroutines must not share it.
type verifier struct {
	*resource
	count  int // all ids are below this
	buffer []byte
}

// id returns the id of the object with this key.
func (v *verifier) id(key []byte) (int, error) {
	scrambled, err := strconv.ParseUint(string(key[max(0, len(key)-serialDigits):]), 16, 32)
	id := int(uint32(scrambled) * serialInverse)
	if err != nil || id >= v.count || !bytes.Equal(key, v.key(id)) {
		return 0, fmt.Errorf("the key %q was never written", key)
	}
	return id, nil
}

// verify returns an error unless kv is this version of this object.
func (v *verifier) verify(kv *mvccpb.KeyValue, id int, version int64) error {
	if kv.GetVersion() != version {
		return fmt.Errorf("%s has version %d instead of %d", v.key(id), kv.GetVersion(), version)
	}
	if v.buffer = v.value(v.buffer, id, version); !bytes.Equal(kv.GetValue(), v.buffer) {
		return fmt.Errorf("version %d of %s has a wrong value", version, v.key(id))
	}
	return nil
}
