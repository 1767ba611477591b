package app

import (
	"fmt"
	"time"

	"github.com/schollz/progressbar/v3"
)

// progressEvery is the interval between progress lines when stderr is not a terminal.
const progressEvery = time.Second

// Progress reports progress on stderr, as a bar on a terminal and otherwise as periodic lines.
type Progress struct {
	*App
	what, unit string
	// Line is a ticker that fires whenever a progress line should be printed.
	Line *time.Ticker
	bar  *progressbar.ProgressBar
	// warned is set while the last call of Warn had a text.
	warned bool
}

func NewProgress(a *App, what, unit string) *Progress {
	return &Progress{App: a, what: what, unit: unit, Line: time.NewTicker(progressEvery)}
}

// Draw updates the progress bar. It does nothing if stderr is not a terminal or the total is still
// unknown.
func (p *Progress) Draw(done, total uint64) {
	if !p.bars || total == 0 {
		return
	}
	if p.bar == nil {
		p.bar = progressbar.NewOptions64(int64(total),
			progressbar.OptionSetWriter(p.Err), progressbar.OptionSetDescription(p.what),
			progressbar.OptionShowCount(), progressbar.OptionShowIts(), progressbar.OptionSetItsString(p.unit),
			progressbar.OptionSetPredictTime(true), progressbar.OptionClearOnFinish(), progressbar.OptionUseANSICodes(true))
	}
	_ = p.bar.Set64(int64(min(done, total)))
}

// Say prints a progress line, unless a progress bar is in use.
func (p *Progress) Say(format string, args ...any) {
	if !p.bars {
		fmt.Fprintf(p.Err, "%s: %s\n", p.what, fmt.Sprintf(format, args...))
	}
}

// SayIfDue is Say for a loop that does not wait on Line. It prints only if Line has fired.
func (p *Progress) SayIfDue(format string, args ...any) {
	select {
	case <-p.Line.C:
		p.Say(format, args...)
	default:
	}
}

// Warn prints why the work has stopped, because a progress bar cannot show that. It prints once, until it is called
// with an empty text.
func (p *Progress) Warn(text string) {
	if p.bars && text != "" && !p.warned {
		fmt.Fprintf(p.Err, "\nwarning: %s\n", text)
	}
	p.warned = text != ""
}

func (p *Progress) End() {
	p.Line.Stop()
	if p.bar != nil {
		_ = p.bar.Finish()
	}
}
