package admin

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// runtimeInfo has RocketMQ's keys and formats. rocketmq-exporter fails if one is missing.
type runtimeInfo map[string]string

func (r runtimeInfo) int(key string, n int64)     { r[key] = strconv.FormatInt(n, 10) }
func (r runtimeInfo) float(key string, f float64) { r[key] = formatFloat(f) }

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

// getRuntimeInfo returns the broker's figures. Java: AdminBrokerProcessor.prepareRuntimeInfo.
func (h *Handlers) getRuntimeInfo(context.Context, *node.Session, *protocol.GetRuntimeInfoRequest) (*protocol.GetRuntimeInfoResponse, error) {
	r, now := runtimeInfo{}, time.Now()
	up := int64(now.Sub(h.Stats.Began).Seconds())
	r["runtime"] = fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]", up/86400, up/3600%24, up/60%60, up%60)
	r["brokerActive"] = strconv.FormatBool(h.Replica.Role().Master)
	r["brokerVersionDesc"] = protocol.VersionName
	r.int("brokerVersion", protocol.ClientVersion)
	r.int("bootTimestamp", h.Stats.Began.UnixMilli())
	r["processId"] = h.processID // this and the next three are PocketMQ's own, for package migrate
	if v := h.Registered(); v != nil {
		r["registeredVersion"] = fmt.Sprintf("%d/%d", v.Timestamp, v.Counter)
	}
	if st := h.Storage.Store(); st.Err() == nil { // after an error, the assigned positions are never written
		r.int("assignedPosition", st.Assigned())
		r.int("dispatchedPosition", st.Positions().Dispatched)
	}
	h.addTraffic(r, now)
	h.addLatencies(r)
	h.addStore(r)
	h.addBacklog(r, now)

	// Requests do not queue for a thread pool, and the store has no such buffers or lock.
	for _, pool := range []string{"send", "pull", "litePull", "query", "ack"} {
		for _, figure := range []string{"Size", "Capacity", "HeadWaitTimeMills"} {
			r[pool+"ThreadPoolQueue"+figure] = "0"
		}
	}
	for _, key := range []string{
		"EndTransactionQueueSize", "EndTransactionThreadPoolQueueCapacity", "dispatchMaxBuffer", "remainTransientStoreBufferNumbs",
		"pageCacheLockTimeMills", "startAcceptSendRequestTimeStamp",
	} {
		r[key] = "0"
	}
	return &protocol.GetRuntimeInfoResponse{Values: r}, nil
}

func (h *Handlers) addTraffic(r runtimeInfo, now time.Time) {
	s := h.Stats
	rates := func(figure func(metrics.Window) int64, meters ...*metrics.Meter) string {
		var texts []string
		for _, span := range []metrics.Span{metrics.TenSeconds, metrics.Minute, metrics.TenMinutes} {
			w := metrics.Sum(meters, span, s.Began, now)
			texts = append(texts, formatFloat(w.PerSecond(figure(w))))
		}
		return strings.Join(texts, " ")
	}
	messages, requests := func(w metrics.Window) int64 { return w.Count }, func(w metrics.Window) int64 { return w.Calls }
	r["putTps"], r["getTransferredTps"] = rates(messages, &s.In), rates(messages, &s.Out)
	r["getTransferedTps"] = r["getTransferredTps"] // RocketMQ 4's spelling
	r["getFoundTps"], r["getMissTps"], r["getTotalTps"] = rates(requests, &s.Out), rates(requests, &s.Misses), rates(requests, &s.Out, &s.Misses)

	in := s.In.Total()
	r.int("putMessageTimesTotal", in.Count)
	r.int("putMessageSizeTotal", in.Sum)
	r.float("putMessageAverageSize", float64(in.Sum)/float64(max(in.Count, 1)))
	for prefix, m := range map[string]*metrics.Meter{"msgPutTotal": &s.In, "msgGetTotal": &s.Out} {
		yesterday, today, total := m.Midnights(now)
		r.int(prefix+"YesterdayMorning", yesterday)
		r.int(prefix+"TodayMorning", today)
		r.int(prefix+"TodayNow", total)
	}
}

func (h *Handlers) addLatencies(r runtimeInfo) {
	sends := h.Stats.Requests[protocol.CodeSendMessage]
	d := sends.Time.Snapshot()
	r.int("putMessageFailedTimes", sends.Failed.Load())
	r.int("putMessageEntireTimeMax", d.Max.Milliseconds())
	r.int("getMessageEntireTimeMax", h.Stats.ReadTime.Snapshot().Max.Milliseconds())
	r.float("putLatency99", float64(d.Quantile(0.99))/float64(time.Millisecond))
	r.float("putLatency999", float64(d.Quantile(0.999))/float64(time.Millisecond))

	var text strings.Builder
	var below int64
	for _, bucket := range []struct {
		name   string
		millis time.Duration
	}{
		{"<=0ms", 1}, {"0~10ms", 10}, {"10~50ms", 50}, {"50~100ms", 100}, {"100~200ms", 200}, {"200~500ms", 500}, {"500ms~1s", 1000},
		{"1~2s", 2000}, {"2~3s", 3000}, {"3~4s", 4000}, {"4~5s", 5000}, {"5~10s", 10000},
	} {
		n := d.AtMost(bucket.millis * time.Millisecond)
		fmt.Fprintf(&text, "[%s]:%d ", bucket.name, n-below)
		below = n
	}
	r["putMessageDistributeTime"] = fmt.Sprintf("%s[10s~]:%d", text.String(), d.Count-below)
}

func (h *Handlers) addStore(r runtimeInfo) {
	st := h.Storage.Store()
	u, at := st.Usage(), st.Positions()
	r.int("commitLogMinOffset", at.Min)
	r.int("commitLogMaxOffset", at.Written)
	r.int("dispatchBehindBytes", u.UndispatchedBytes)
	r["remainHowManyDataToFlush"] = formatBytes(u.UnsyncedBytes)
	r["commitLogDirCapacity"] = fmt.Sprintf("Total : %s, Free : %s.", formatBytes(u.DiskBytes), formatBytes(u.FreeBytes))
	disk, _ := vfs.DiskSpace(h.Dir)         // zero if unknown
	used, oldest := disk.Ratio(), int64(-1) // -1 is unknown, as in RocketMQ
	if !u.Oldest.IsZero() {
		oldest = u.Oldest.UnixMilli()
	}
	r.float("commitLogDiskRatio", used)
	r.float("consumeQueueDiskRatio", used)
	r.int("earliestMessageTimeStamp", oldest)
	h.addSpace(r, u)
}

// addSpace adds PocketMQ's own figures of the directory. It omits those that do not apply.
func (h *Handlers) addSpace(r runtimeInfo, u store.Usage) {
	if u.DirBytes > 0 {
		r.int("dirBytes", u.DirBytes)
	}
	if h.MaxBytes > 0 {
		r.int("maxBytes", h.MaxBytes)
	}
	if u.RoomBytes >= 0 {
		r.int("roomBytes", u.RoomBytes)
	}
	if err := h.Storage.Err(); errors.Is(err, store.ErrDiskFull) {
		r["diskFull"] = h.Storage.Refusal(err)
	}
}

func (h *Handlers) addBacklog(r runtimeInfo, now time.Time) {
	s, backlog := h.Stats, h.Backlog()
	for i, level := range backlog.Levels {
		if level.End > 0 {
			r["scheduleMessageOffset_"+strconv.Itoa(i+1)] = fmt.Sprintf("%d,%d", level.Next, level.End)
		}
	}
	if kept := h.Kept(); kept != "" {
		r["keptUnconsumed"] = kept
	}
	var timers int64
	for _, n := range backlog.Timers {
		timers += int64(n)
	}
	r.int("timerCongestNum", timers)
	r.int("timerOffsetBehind", int64(backlog.OverdueTimers))
	r.int("timerReadBehind", int64(backlog.TimerLag.Seconds()))
	r.float("timerEnqueueTps", s.TimersSet.Traffic(s.Began, now).Rate)
	r.float("timerDequeueTps", s.TimersFired.Traffic(s.Began, now).Rate)
}

// formatBytes writes a size such as "512 B" or "40.2 GiB". Java: MixAll.humanReadableByteCount.
func formatBytes(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, unit := float64(n)/1024, 0
	for ; size >= 1024; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}
