// Package varint reads and writes the fields of the formats for jobs: unsigned varints in their
// shortest form, and byte strings with such a length.
package varint

import "encoding/binary"

// AppendBytes appends a length and the bytes.
func AppendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// Append appends numbers.
func Append(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// Reader consumes Rest. After the first failure Failed is set and every field is zero.
type Reader struct {
	Rest   []byte
	Failed bool
}

// Number reads a varint.
func (r *Reader) Number() uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 || n > 1 && r.Rest[n-1] == 0 {
		*r = Reader{Failed: true}
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Bytes reads a byte string, which aliases the input.
func (r *Reader) Bytes() []byte {
	n := r.Number()
	if n > uint64(len(r.Rest)) {
		*r = Reader{Failed: true}
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Done reports whether the input was read whole and without a failure.
func (r *Reader) Done() bool { return !r.Failed && len(r.Rest) == 0 }
