// Keys and values, which depend only on the arguments.

package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
)

var words = strings.Fields("name image port host region owner status ready path timeout weight labels route policy zone tier")

// Each kind of value grows by pieces, which are made from a random number.
var pieces = map[string]func(value []byte, x uint64) []byte{
	"json": func(value []byte, x uint64) []byte {
		return fmt.Appendf(value, `,{"%s":"%s-%s","%s_id":%d,"on":true}`,
			words[x&15], words[x>>4&15], strconv.FormatUint(x>>40, 36), words[x>>8&15], x>>12&0xfff)
	},
	"utf8": func(value []byte, x uint64) []byte { // two Chinese and two Cyrillic letters
		letters := []rune{0x4e00 + rune(x&1023), 0x4e00 + rune(x>>10&1023), 0x430 + rune(x>>20&31), 0x430 + rune(x>>25&31), ' '}
		return append(value, string(letters)...)
	},
	"binary": binary.LittleEndian.AppendUint64,
	"text": func(value []byte, x uint64) []byte {
		for shift := 0; shift < 60; shift += 6 {
			value = append(value, '0'+byte(x>>shift&63))
		}
		return value
	},
}

func hash(x uint64) uint64 { return rand.NewPCG(seed, x).Uint64() }

func key(i int) string {
	return fmt.Sprintf("%s%08x/%016x", prefix, uint32(hash(1<<40+uint64(i)%folders)), hash(uint64(i)))
}

func valueBytes() int { return number("bytes", 100) }

// value returns at least valueBytes() bytes, and at most one piece more.
func value(i int) string {
	size, kind := valueBytes(), text("kind", "json")
	appendPiece, ok := pieces[kind]
	check(ok, "unknown kind", kind)

	random := rand.New(rand.NewPCG(seed+uint64(number("gen", 0))<<32, uint64(i)))
	value := make([]byte, 0, size+200)
	for len(value) < size {
		value = appendPiece(value, random.Uint64())
	}
	if kind == "json" {
		value[0] = '['
		value = append(value, ']')
	}
	return string(value)
}
