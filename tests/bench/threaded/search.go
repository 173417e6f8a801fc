// Goroutines search for hashes that begin with zeros, and make garbage. The results are printed in order.
package main

import (
	"crypto/sha256"
	"fmt"
)

func search(item int) int {
	found := 0
	for n := 0; n < 200000; n++ {
		if sum := sha256.Sum256([]byte(fmt.Sprint(item, " ", n))); sum[0] == 0 {
			found++
		}
	}
	return found
}

func main() {
	results := make([]chan int, 100)
	items := make(chan int, len(results))
	for item := range results {
		results[item] = make(chan int, 1)
		items <- item
	}
	close(items)
	for worker := 0; worker < 4; worker++ {
		go func() {
			for item := range items {
				results[item] <- search(item)
			}
		}()
	}
	for item, result := range results {
		fmt.Println(item, <-result)
	}
}
