// Exercises lets you write a strategy, and judges it on a cluster with faults.
//
//	go run ./examples/exercises            # lists the five exercises
//	go run ./examples/exercises allocate   # prints the task of allocate.go, and judges it
//	go run ./examples/exercises -lang zh   # 简体中文
package main

import "github.com/pocketmq/pocketmq/examples/exercises/internal/judge"

func main() { judge.Main("examples/exercises", solutions()) }

func solutions() judge.Solutions {
	return judge.Solutions{Allocate: allocate, NewPicker: newPicker, NewBiller: newBiller, Check: check, NewRouter: newRouter}
}
