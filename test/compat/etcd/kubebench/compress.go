package main

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"hash/crc32"
	"sync"
)

// With --storage-compression-config, the API server compresses each value on its own (KEP-6264). It then stores a magic number,
// the algorithm, a checksum of everything else, the original length, and a DEFLATE stream of level 1.
const (
	compressedBytesMin = 1024 // its default; smaller values stay as they are
	magicAndAlgorithm  = "\x00k8s\x01"
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	compressors = sync.Pool{New: func() any { return must(flate.NewWriter(nil, flate.BestSpeed)) }}
)

// compress returns what the API server would store for a value. It overwrites the value, and reuses its memory.
func compress(value []byte) []byte {
	if len(value) < compressedBytesMin {
		return value
	}

	body := bytes.NewBuffer(binary.AppendUvarint(nil, uint64(len(value))))
	compressor := compressors.Get().(*flate.Writer)
	defer compressors.Put(compressor)
	compressor.Reset(body)
	must(compressor.Write(value))
	check(compressor.Close())

	stored := append(value[:0], magicAndAlgorithm...)
	checksum := crc32.Update(crc32.Checksum(stored, castagnoli), castagnoli, body.Bytes())
	return append(binary.LittleEndian.AppendUint32(stored, checksum), body.Bytes()...)
}
