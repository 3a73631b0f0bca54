// The table of results, in Markdown and JSON.

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// row is explained in README.md.
type row struct {
	Run              string  `json:"run"`
	Capacity         float64 `json:"capacity"`
	FailedBefore     int     `json:"failedBefore"`
	FailedDuring     int     `json:"failedDuring"`
	GoodputPercent   float64 `json:"goodputPercent"`
	P99Millis        int64   `json:"p99Millis"`
	Recovered        bool    `json:"recovered"`
	RecoverySeconds  int     `json:"recoverySeconds"`
	QuietPercent     float64 `json:"quietPercent"`
	RemovesPercent   float64 `json:"removesPercent"`
	ExpiredLeases    int     `json:"expiredLeases"`
	FailedProbes     int     `json:"failedProbes"`
	Loads            int     `json:"loads"`
	WrongValues      int     `json:"wrongValues"`
	DriverMillicores int     `json:"driverMillicores"`
	DriverWasLate    bool    `json:"driverWasLate"`
}

var columns = []string{
	"Run", "Capacity", "Failed before", "Goodput", "p99", "Recovery", "Quiet group", "Removes", "Expired leases",
	"Failed probes", "Loads", "Driver CPU",
}

func printHeader() {
	printCells(columns...)
	fmt.Println(strings.Repeat("|---", len(columns)) + "|")
}

func printCells(cells ...string) {
	fmt.Println("|", strings.Join(cells, " | "), "|")
}

func (r row) print(warnings []string) {
	name := r.Run
	if len(warnings) > 0 {
		name += " (unreliable)"
	}
	recovery := fmt.Sprint(r.RecoverySeconds, " s")
	if !r.Recovered {
		recovery = "over " + recovery
	}
	printCells(
		name,
		fmt.Sprintf("%.0f/s", r.Capacity),
		fmt.Sprint(r.FailedBefore),
		fmt.Sprintf("%.0f%%", r.GoodputPercent),
		fmt.Sprint(r.P99Millis, " ms"),
		recovery,
		fmt.Sprintf("%.1f%%", r.QuietPercent),
		fmt.Sprintf("%.0f%%", r.RemovesPercent),
		fmt.Sprint(r.ExpiredLeases),
		fmt.Sprint(r.FailedProbes),
		fmt.Sprint(r.Loads),
		fmt.Sprint(r.DriverMillicores, "m"),
	)
	for _, warning := range warnings {
		warn("%s", warning)
	}
}

func writeJSON(file string, rows []row) error {
	text, err := json.MarshalIndent(rows, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}
