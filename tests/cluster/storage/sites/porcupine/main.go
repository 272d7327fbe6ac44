// Judges a history of one register with porcupine: JSON on standard input, "Ok", "Illegal" or "Unknown" out.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// A write. With Expected it is made only where the register holds that. Without End nobody knows whether it
// was made.
type write struct {
	Expected *string
	Value    string
	Begin    int64
	End      *int64
}

func main() {
	var writes []write
	if err := json.NewDecoder(os.Stdin).Decode(&writes); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, one := range writes {
		end := int64(math.MaxInt64) // so it may come after all others, where it changes nothing that was seen
		if one.End != nil {
			end = *one.End
		}
		history = append(history, porcupine.Operation{Input: one, Call: one.Begin, Return: end})
	}
	register := porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			one := input.(write)
			if one.Expected != nil && *one.Expected != state {
				return one.End == nil, state
			}
			return true, one.Value
		},
	}
	fmt.Println(porcupine.CheckOperationsTimeout(register, history, 2*time.Minute))
}
