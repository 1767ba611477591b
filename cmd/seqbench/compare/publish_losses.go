package main

import (
	"slices"
	"strconv"
	"strings"
)

// The READMEs name every published case in which an alternative is clearly better. This file derives
// that list from the results, so that it stays true when they change.

// clearLead is the factor by which a figure must be better. Equal runs differ by about a fifth.
const clearLead = 1.25

// A phrase is a text in both languages of the READMEs.
type phrase struct{ english, chinese string }

// The topics under which the READMEs group the cases.
var (
	messageTopics = map[string]phrase{
		quietLoad.name:  {"storing in quiet rooms", "安静会话的消息存储"},
		chatLoad.name:   {"storing chat traffic", "聊天流量的消息存储"},
		busyLoad.name:   {"storing in one busy room", "单个繁忙会话的消息存储"},
		fanOutLoad.name: {"storing fan-outs", "写扩散的消息存储"},
	}
	loneWriterTopic    = phrase{"a lone writer's latency", "单个写入方的延迟"}
	functionsTopic     = phrase{"some loads of the SQL functions", "SQL 函数的部分负载"}
	databaseCPUTopic   = phrase{"the database's CPU time", "数据库的 CPU 时间"}
	inboxTopic         = phrase{"inboxes", "收件箱"}
	conversationTopic  = phrase{"cold conversations with request IDs", "带请求 ID 的冷会话"}
	withoutIDsTopic    = phrase{"cold conversations without request IDs", "不带请求 ID 的冷会话"}
	fleetTopic         = phrase{"many clients", "大量客户端"}
	shortTopic         = phrase{"few callers on one client", "单个客户端上的少量调用方"}
	sdkTopic           = phrase{"an SDK's rate", "SDK 的吞吐量"}
	surgeTopic         = phrase{"surges", "流量激增"}
	pushTopic          = phrase{"pushes", "推送"}
	cloudTopic         = phrase{"latency on cloud disks", "云盘上的延迟"}
	exactLossTopic     = phrase{"an exact space's failover", "精确空间的故障切换"}
	ordinaryLossTopic  = phrase{"an ordinary space's failover", "普通空间的故障切换"}
	tailTopic          = phrase{"p99 latency", "p99 延迟"}
	allServersCPUTopic = phrase{"all servers' CPU time", "全部服务器的 CPU 时间"}
)

// productOf names an alternative without its settings, which the performance page has.
func productOf(s *systemResults) phrase {
	switch {
	case s.Name == "counter-row":
		return phrase{"counter row", "计数行"}
	case s.Name == "counter-shared":
		return phrase{"shared statements", "合并语句"}
	case s.Name == "segments":
		return phrase{"segments", "号段方案"}
	case s.Name == "postgres":
		return phrase{"PostgreSQL", "PostgreSQL"}
	case strings.HasPrefix(s.Name, "redis"):
		return phrase{"Redis", "Redis"}
	}
	return phrase{s.Title, s.Title}
}

// waitForReplicas lists the alternatives that do the work of an exact space. An ordinary space answers
// from memory, so it is compared with all alternatives.
var waitForReplicas = []string{"redis-wait", "etcd", "postgres"}

// A loss is a topic in which some alternatives are clearly better in at least one figure.
type loss struct {
	topic   phrase
	winners []phrase
}

type losses []loss

// lower compares a figure of which less is better.
func (l *losses) lower(topic, peer phrase, ours, theirs float64) {
	if ours == 0 || ours < clearLead*theirs {
		return
	}
	i := slices.IndexFunc(*l, func(known loss) bool { return known.topic == topic })
	if i < 0 {
		i, *l = len(*l), append(*l, loss{topic: topic})
	}
	if lost := &(*l)[i]; !slices.Contains(lost.winners, peer) {
		lost.winners = append(lost.winners, peer)
	}
}

// A duel compares one of seqsvr's systems with one alternative. It ignores a figure of 0, which was not measured.
type duel struct {
	*losses
	own, peer *systemResults
}

// cost compares a figure of which less is better, as the page rounds it.
func (d duel) cost(topic phrase, ours, theirs float64) {
	if ours > 0 && theirs > 0 {
		d.lower(topic, productOf(d.peer), parseFigure(figure(ours)), parseFigure(figure(theirs)))
	}
}

// rate compares a figure of which more is better. It is a cost with the roles exchanged.
func (d duel) rate(topic phrase, ours, theirs float64) { d.cost(topic, theirs, ours) }

// parseFigure returns 0 for a text that is no figure.
func parseFigure(text string) float64 {
	x, _ := strconv.ParseFloat(strings.ReplaceAll(text, ",", ""), 64)
	return x
}

// each calls compare for each of seqsvr's systems in a part, with each alternative that is comparable to it.
func (l *losses) each(r *results, compare func(duel)) {
	for _, own := range r.Systems {
		for _, peer := range r.Systems {
			lessWork := own.Name == "seqsvr-exact" && !slices.Contains(waitForReplicas, peer.Name)
			if own.isSeqsvr() && !peer.isSeqsvr() && !lessWork {
				compare(duel{l, own, peer})
			}
		}
	}
}

func (d duel) messages() {
	for _, a := range applications {
		for _, load := range a.loads {
			ours, theirs := d.own.Medians[messageCase(a, load)], d.peer.Medians[messageCase(a, load)]
			topic := messageTopics[load.name]
			switch {
			case a.name == loneWriter.name:
				topic = loneWriterTopic
			case d.own.Name == "seqsvr-sql":
				topic = functionsTopic
			}
			d.cost(topic, ours.P50, theirs.P50)
			if a.name != loneWriter.name { // The page has only a lone writer's latency.
				d.rate(topic, ours.PerSecond, theirs.PerSecond)
			}
		}
	}
}

// messageCosts follows the other comparisons, so that the general topics end the list.
func (d duel) messageCosts() {
	databaseTopic := databaseCPUTopic
	if d.own.Name == "seqsvr-sql" {
		databaseTopic = functionsTopic
	}
	for _, a := range applications {
		for _, load := range a.loads {
			ours, theirs := d.own.Medians[messageCase(a, load)], d.peer.Medians[messageCase(a, load)]
			d.cost(tailTopic, ours.P99, theirs.P99)
			if a.name != loneWriter.name {
				d.cost(databaseTopic, ours.DatabaseCPU, theirs.DatabaseCPU)
				d.cost(allServersCPUTopic, ours.CPU, theirs.CPU)
			}
		}
	}
}

// workloads compares the rates of the workloads that run at their highest, and the latencies of the paced ones.
func (l *losses) workloads(r *results, topic phrase) {
	l.each(r, func(d duel) {
		for _, w := range r.Workloads {
			ours, theirs := d.own.Medians[w.Name], d.peer.Medians[w.Name]
			if strings.HasSuffix(w.Name, "paced") {
				d.cost(topic, ours.P50, theirs.P50)
			} else {
				d.rate(topic, ours.PerSecond, theirs.PerSecond)
			}
		}
	})
}

// field compares one figure of the given workloads.
func (l *losses) field(r *results, topic phrase, of func(sample) float64, workloads ...string) {
	l.each(r, func(d duel) {
		for _, name := range workloads {
			d.cost(topic, of(d.own.Medians[name]), of(d.peer.Medians[name]))
		}
	})
}

func (d duel) conversations() {
	ours, theirs := d.own.steadyOrZero(), d.peer.steadyRuns()
	d.rate(conversationTopic, ours.FullRate, theirs[withIDs].FullRate)
	d.rate(withoutIDsTopic, ours.FullRate, theirs[withoutIDs].FullRate)
}

func (d duel) conversationTails() {
	for _, theirs := range d.peer.steadyRuns() {
		d.cost(tailTopic, d.own.steadyOrZero().FullP99, theirs.FullP99)
	}
}

func (d duel) surge() {
	if ours, theirs := d.own.Surge, d.peer.Surge; ours != nil && theirs != nil {
		d.rate(surgeTopic, ours.Capacity, theirs.Capacity)
		// More is better, and a load of which seqsvr served nothing counts too.
		for i := range min(len(ours.Loads), len(theirs.Loads)) {
			d.lower(surgeTopic, productOf(d.peer), theirs.Loads[i].Served, ours.Loads[i].Served)
		}
	}
}

func (d duel) push() {
	if ours, theirs := d.own.Push, d.peer.Push; ours != nil && theirs != nil {
		d.cost(pushTopic, ours.CallP50, theirs.CallP50)
		d.cost(pushTopic, ours.P50, theirs.P50)
		d.cost(pushTopic, ours.P99, theirs.P99)
		d.cost(pushTopic, ours.StartSeconds, theirs.StartSeconds)
		d.cost(pushTopic, ours.IdlePercent, theirs.IdlePercent)
		d.cost(pushTopic, ours.BytesPerKey, theirs.BytesPerKey)
	}
}

func (d duel) kills() {
	topic, peer := ordinaryLossTopic, productOf(d.peer)
	if d.own.Name == "seqsvr-exact" {
		topic = exactLossTopic
	}
	ours, theirs := d.own.killTotals(), d.peer.killTotals()
	d.lower(topic, peer, d.own.outage(), d.peer.outage())
	d.lower(topic, peer, float64(ours.Repeated), float64(theirs.Repeated))
	d.lower(topic, peer, float64(ours.Skipped), float64(theirs.Skipped))
	d.lower(topic, peer, float64(ours.Undeclared), float64(theirs.Undeclared))
}

// sdks compares the columns "Numbers per second" and "Redis with WAIT" of the table of scripts/bench-sdks.
func (l *losses) sdks(table string) {
	const ownColumn, redisColumn = 1, 4
	for line := range strings.Lines(table) {
		if cells := strings.Split(line, " | "); len(cells) > redisColumn {
			l.lower(sdkTopic, phrase{"Redis", "Redis"}, parseFigure(cells[redisColumn]), parseFigure(cells[ownColumn]))
		}
	}
}

// findLosses compares the figures of the performance page.
func (f *figures) findLosses() losses {
	var l losses
	l.each(f.Messages, duel.messages)
	l.workloads(f.Inboxes, inboxTopic)
	l.each(f.Conversations, duel.conversations)
	l.workloads(f.Fleet, fleetTopic)
	l.workloads(f.Short, shortTopic)
	l.workloads(f.Cloud, cloudTopic)
	l.each(f.Surge, duel.surge)
	l.each(f.Push, duel.push)
	l.each(f.Kills, duel.kills)
	l.sdks(f.SDKs.Table)
	l.each(f.Messages, duel.messageCosts)
	l.field(f.Fleet, allServersCPUTopic, cpuOf, "users", "users-ids")
	l.field(f.Inboxes, tailTopic, p99Of, "users-paced", "users-ids-paced")
	l.field(f.Short, tailTopic, p99Of, "warm", "chat", "new")
	l.field(f.Cloud, tailTopic, p99Of, "chat-paced", "chat-ids-paced")
	l.each(f.Conversations, duel.conversationTails)
	return l
}

// Losses lists the topics in which an alternative is clearly better, each with those alternatives.
func (f *figures) Losses() string {
	return f.findLosses().text(func(p phrase) string { return p.english }, " (", ", ", ")", "; ")
}

// ChineseLosses is Losses in Chinese.
func (f *figures) ChineseLosses() string {
	return f.findLosses().text(func(p phrase) string { return p.chinese }, "（", "、", "）", "；")
}

func (l losses) text(in func(phrase) string, open, comma, end, separator string) string {
	var topics []string
	for _, lost := range l {
		var winners []string
		for _, winner := range lost.winners {
			winners = append(winners, in(winner))
		}
		topics = append(topics, in(lost.topic)+open+strings.Join(winners, comma)+end)
	}
	return strings.Join(topics, separator)
}
