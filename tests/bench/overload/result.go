// The result of a run, and whether it can be trusted.

package main

import (
	"fmt"
	"os"
	"slices"
)

type result struct {
	options  *options
	protocol protocol
	// capacity is in Gets per second.
	capacity      float64
	expiredLeases int

	closedLoop phase
	before     phase
	overload   phase
	after      phase
}

func (r *result) openLoop() phase {
	return slices.Concat(r.before, r.overload, r.after)
}

func (r *result) name() string {
	o := r.options
	name := fmt.Sprintf("%s, %gx", r.protocol, o.factor)
	if o.millicores > 0 {
		name += fmt.Sprintf(", %dm", o.millicores)
	}
	if o.tls {
		name += ", TLS"
	}
	if o.latency > 0 {
		name += fmt.Sprint(", RTT ", o.latency)
	}
	if o.retries > 0 {
		name += fmt.Sprintf(", %d attempts", o.retries+1)
	}
	if o.zipf > 0 {
		name += fmt.Sprint(", Zipf ", o.zipf)
	}
	return name
}

func (r *result) row() row {
	// Queues take a while to fill, so the first half would hide a collapse.
	sustained := r.overload[len(r.overload)/2:]
	overload := r.overload.totals()
	all := r.openLoop().totals()
	return row{
		Run:              r.name(),
		Capacity:         r.capacity,
		FailedBefore:     r.before.failures(),
		FailedDuring:     r.overload.failures(),
		GoodputPercent:   100 * sustained.goodput() / r.capacity,
		P99Millis:        percentile(sustained.totals().latencies, 99).Milliseconds(),
		Recovered:        r.after.secondsToRecover() < len(r.after),
		RecoverySeconds:  r.after.secondsToRecover(),
		QuietPercent:     overload.quiet.percentSucceeded(),
		RemovesPercent:   overload.removes.percentSucceeded(),
		ExpiredLeases:    r.expiredLeases,
		FailedProbes:     all.failedProbes,
		Loads:            all.loads,
		WrongValues:      all.flood[wrongValue] + all.quiet[wrongValue],
		DriverMillicores: overload.driverMillis / len(r.overload),
		DriverWasLate:    percentile(all.lags, 99) > r.options.deadline/10,
	}
}

// warnings says why the row cannot be trusted, if so.
func (r *result) warnings() []string {
	var warnings []string
	add := func(format string, arguments ...any) { warnings = append(warnings, fmt.Sprintf(format, arguments...)) }
	all := r.openLoop().totals()
	if wrong := r.row().WrongValues; wrong > 0 {
		add("%d Gets returned a wrong value", wrong)
	}
	if r.row().DriverWasLate {
		lag := percentile(all.lags, 99)
		add("the driver was a bottleneck: 1%% of the calls began over %v late; use fewer -millicores", lag)
	}
	if r.row().GoodputPercent > 125 {
		add("the goodput is far above the capacity, which may be understated; try more -callers")
	}
	closedLoop := r.closedLoop.totals()
	if quota := r.options.millicores * len(r.closedLoop); closedLoop.serverMillis < quota*9/10 {
		add("the capacity is understated: the closed loop used %d%% of the quota; use more -callers",
			100*closedLoop.serverMillis/quota)
	}
	if r.closedLoop.failures() > closedLoop.flood.total()/100 {
		add("the capacity is understated: the closed loop had failures (%v); use fewer -callers", closedLoop.flood)
	}
	return warnings
}

func warn(format string, arguments ...any) {
	fmt.Fprintf(os.Stderr, "warning: "+format+"\n", arguments...)
}
