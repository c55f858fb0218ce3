// Solutions has one solution for each of the exercises. Each file can replace the one of its name there.
//
//	go run ./examples/exercises/solutions allocate
package main

import "github.com/pocketmq/pocketmq/examples/exercises/internal/judge"

func main() { judge.Main("examples/exercises/solutions", solutions()) }

func solutions() judge.Solutions {
	return judge.Solutions{Allocate: allocate, NewPicker: newPicker, NewBiller: newBiller, Check: check, NewRouter: newRouter}
}
