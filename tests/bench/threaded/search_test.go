// Parallel tests, which the runner reports as they end.
package main

import (
	"fmt"
	"testing"
)

func TestSearch(t *testing.T) {
	for item := 0; item < 80; item++ {
		item := item
		t.Run(fmt.Sprint(item), func(t *testing.T) {
			t.Parallel()
			t.Log(search(item))
		})
	}
}
