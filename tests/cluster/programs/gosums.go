// gosums: says "ready", then prints sums of its input by code that Go chooses by the CPU.
package main

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/big"
	"os"
)

func main() {
	fmt.Println("ready")
	input, _ := io.ReadAll(os.Stdin)
	block, _ := aes.NewCipher(input[:16])
	gcm, _ := cipher.NewGCM(block)
	number := new(big.Int).SetBytes(input[:512])
	for round := 0; round < 8; round++ {
		sealed := gcm.Seal(nil, input[:12], input, nil)
		number.Exp(number, big.NewInt(65537), new(big.Int).SetBytes(sealed[:512]))
		fmt.Printf("%x %x %d %x %v\n", sha256.Sum256(sealed), crc32.ChecksumIEEE(sealed),
			bytes.Count(sealed, []byte{7}), sha256.Sum256(number.Bytes()), math.Exp(float64(round)/7))
		input = sealed
	}
}
