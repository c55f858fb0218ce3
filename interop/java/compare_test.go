package java

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var compare = flag.Bool("compare", false, "measure pocketmq serve beside RocketMQ; takes minutes and needs Linux")

// optimizing undoes the options that make the other tests' virtual machines start quickly.
var optimizing = []string{"-XX:TieredStopAtLevel=4", "-XX:-UseSerialGC", "-XX:+UseG1GC", "-Xmx2g"}

// TestServeBesideRocketMQ prints figures and asserts none of them.
func TestServeBesideRocketMQ(t *testing.T) {
	if !*compare {
		t.Skip("needs -compare")
	}
	k, program := needKit(t), filepath.Join(t.TempDir(), "pocketmq")
	built, err := exec.Command("go", "build", "-C", "../..", "-o", program, "./cmd/pocketmq").CombinedOutput()
	require.NoError(t, err, "%s", built)

	t.Run("pocketmq", func(t *testing.T) {
		measure(t, func(port int) []int {
			cmd := exec.Command(program, "serve", "-dir", t.TempDir(), "-namesrv", fmt.Sprint("127.0.0.1:", port), "-group", "broker-a")
			require.NoError(t, cmd.Start())
			t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }) // it was killed
			return []int{cmd.Process.Pid}
		})
	})
	t.Run("rocketmq", func(t *testing.T) {
		measure(t, func(port int) []int {
			home, broker := t.TempDir(), freePorts(t, 4)
			for name, text := range map[string]string{
				"namesrv.conf": fmt.Sprintf("listenPort=%d\nbindAddress=127.0.0.1\n", port),
				"broker.conf": fmt.Sprintf("brokerName=broker-a\nbrokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\nhaListenPort=%d\nnamesrvAddr=127.0.0.1:%d\n"+
					"storePathRootDir=%s/store\ndiskMaxUsedSpaceRatio=99\nbrokerFastFailureEnable=false\n", broker+2, broker+3, port, home),
			} {
				require.NoError(t, os.WriteFile(filepath.Join(home, name), []byte(text), 0o600))
			}
			return []int{
				startServer(t, k, home, "org.apache.rocketmq.namesrv.NamesrvStartup", "namesrv.conf", optimizing...),
				startServer(t, k, home, "org.apache.rocketmq.broker.BrokerStartup", "broker.conf", optimizing...),
			}
		})
	})
}

// measure runs the workloads against the processes that start returns.
func measure(t *testing.T, start func(nameServerPort int) (pids []int)) {
	port := freePorts(t, 1)
	client := startJVM(t, []string{fmt.Sprint("127.0.0.1:", port)}, optimizing...)
	number := func(scenario string, args ...string) int64 {
		text, err := client.try(t.Context(), scenario, args...)
		assert.NoError(t, err)
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	first := make(chan int64, 1)
	go func() { first <- number("first-message", "First") }()
	time.Sleep(5 * time.Second) // the client's own start does not count
	began := time.Now()
	pids := start(port)
	fmt.Printf("%s: first message after %d ms\n", t.Name(), <-first-began.UnixMilli())

	median := func(what string, run func(round int) int64) {
		var rates []int64
		for round := range 5 { // two warm up
			rates = append(rates, run(round))
		}
		fmt.Printf("%s: %s: %d per second %v\n", t.Name(), what, slices.Sorted(slices.Values(rates[2:]))[1], rates)
	}
	median("16 senders", func(int) int64 { return number("send-rate", "Sends", "16", "1", "5000") })
	median("1 sender", func(int) int64 { return number("send-rate", "Sends", "1", "1", "10000") })
	median("batches of 256", func(int) int64 { return number("send-rate", "Batches", "1", "256", "400") })
	median("push consumer", func(round int) int64 { return number("consume-rate", "Batches", fmt.Sprint("G", round), "512000") })

	var kib int
	for _, pid := range pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		require.NoError(t, err)
		_, rest, _ := strings.Cut(string(status), "RssAnon:")
		n, err := strconv.Atoi(strings.Fields(rest)[0])
		require.NoError(t, err)
		kib += n
	}
	fmt.Printf("%s: anonymous RSS %d MiB\n", t.Name(), kib>>10)
}
