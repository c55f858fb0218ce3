package rebalance

import (
	"iter"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// MachineRoom returns a strategy that divides the queues of brokers in the given rooms
// evenly among all members. Other queues stay unassigned, so with no rooms it assigns
// nothing. A broker is in a room if its name has the form "room@broker". PocketMQ's brokers
// refuse "@" in their names, so use [MachineRoomNearby] with them.
//
// Each member gets a contiguous block of equal size. The remaining queues go to the first
// members, one each: 8 queues among 3 members gives 0 1 6, 2 3 7 and 4 5. Its Name is
// "MACHINE_ROOM". Java: AllocateMessageQueueByMachineRoom.
func MachineRoom(rooms ...string) Strategy {
	return machineRoom{slices.Clone(rooms)}
}

type machineRoom struct {
	rooms []string // immutable
}

func (machineRoom) Name() string { return "MACHINE_ROOM" }

func (s machineRoom) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	i := slices.Index(members, self)
	if i < 0 {
		return nil, nil
	}
	counting := 0
	for range s.counting(queues) {
		counting++
	}
	size, extra := counting/len(members), counting%len(members)
	from := i * size
	till := (i + 1) * size
	one := -1
	if i < extra {
		one = len(members)*size + i
	}
	if till == from && one < 0 {
		return nil, nil
	}
	share := make([]message.Queue, 0, size+1)
	n := 0
	for at := range s.counting(queues) {
		if from <= n && n < till || n == one {
			share = append(share, queues[at])
		}
		n++
	}
	return share, nil
}

// counting yields the indexes of the queues that are in one of the rooms.
func (s machineRoom) counting(queues []message.Queue) iter.Seq[int] {
	return func(yield func(int) bool) {
		last, counts := "", false // a broker's queues are adjacent
		for i := range queues {
			if broker := queues[i].BrokerName; broker != last {
				last, counts = broker, s.holds(broker)
			}
			if counts && !yield(i) {
				return
			}
		}
	}
}

// holds reports whether a broker is in one of the rooms. Like Java's split, it ignores
// trailing "@" characters.
func (s machineRoom) holds(broker string) bool {
	room, rest, _ := strings.Cut(broker, "@")
	rest = strings.TrimRight(rest, "@")
	return rest != "" && !strings.Contains(rest, "@") && slices.Contains(s.rooms, room)
}
