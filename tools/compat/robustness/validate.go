package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const (
	historyDirectory     = "history"
	linearizationTimeout = 5 * time.Minute
)

// verdict is written to verdict.json. The details of a violation go to standard output.
type verdict struct {
	Violation        string `json:"violation,omitempty"`
	Operations       int    `json:"operations"`
	UnknownOutcomes  int    `json:"unknownOutcomes"`
	WatchEventsCount int    `json:"events"`
}

func validateHistory(directory string) error {
	reports, err := report.LoadClientReports(filepath.Join(directory, historyDirectory))
	if err != nil {
		return err
	}
	detail, err := report.LoadTrafficDetail(filepath.Join(directory, historyDirectory))
	if err != nil {
		return err
	}
	persisted, err := readLog(filepath.Join(directory, "log.ndjson"))
	if err != nil {
		return err
	}
	config := validate.Config{ExpectRevisionUnique: detail.ExpectUniqueRevision}
	result := validate.ValidateAndReturnVisualize(zap.NewExample(), config, reports, persisted, linearizationTimeout)

	outcome := countOperations(reports)
	if err := result.Error(); err != nil {
		outcome.Violation = err.Error()
	} else if result.Watch.Status != validate.Success || result.Serializable.Status != validate.Success {
		outcome.Violation = "the validation of watches or of reads at old revisions was skipped"
	}
	if linearization := result.Linearization; linearization.Status == validate.Failure {
		err := porcupine.VisualizePath(linearization.Model, linearization.Info, filepath.Join(directory, "history.html"))
		if err != nil {
			return fmt.Errorf("cannot draw the history: %w", err)
		}
	}
	encoded, err := json.Marshal(outcome)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(directory, "verdict.json"), encoded, 0o644)
}

func countOperations(reports []report.ClientReport) (counts verdict) {
	for _, client := range reports {
		counts.WatchEventsCount += client.WatchEventCount()
		for _, operation := range client.KeyValue {
			request := operation.Input.(model.EtcdRequest)
			if operation.Output.(model.MaybeEtcdResponse).Error == "" {
				counts.Operations++
			} else if !request.IsRead() {
				counts.UnknownOutcomes++
			}
		}
	}
	return counts
}
