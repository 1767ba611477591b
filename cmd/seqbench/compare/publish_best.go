package main

import (
	"regexp"
	"strconv"
	"strings"
)

// This file sets the best figures of a Markdown table in bold. A sign says which are best: + for the highest, and - for
// the lowest.

var leadingFigure = regexp.MustCompile(`^[\d,.]+`)

// parseFigure returns the figure with which a cell begins.
func parseFigure(cell string) (x float64, ok bool) {
	x, err := strconv.ParseFloat(strings.ReplaceAll(leadingFigure.FindString(cell), ",", ""), 64)
	return x, err == nil
}

// bestOfRows compares the cells of each row.
func bestOfRows(sign, table string) string {
	return editCells(table, func(rows [][]*string) {
		for _, row := range rows {
			markBest(row, sign[0])
		}
	})
}

// bestOfColumns compares the cells of each column. There is a sign for each column after the first, or a dot to leave it alone.
func bestOfColumns(signs, table string) string {
	return editCells(table, func(rows [][]*string) {
		for i, sign := range []byte(signs) {
			var column []*string
			for _, row := range rows {
				if sign != '.' && i < len(row) {
					column = append(column, row[i])
				}
			}
			markBest(column, sign)
		}
	})
}

// editCells passes the cells below the head, apart from each row's title.
func editCells(table string, edit func(rows [][]*string)) string {
	const headLines = 2
	lines := strings.Split(table, "\n")
	cells, rows := make([][]string, len(lines)), make([][]*string, len(lines))
	for i, line := range lines {
		cells[i] = strings.Split(line, " | ")
		for j := 1; j < len(cells[i]); j++ {
			rows[i] = append(rows[i], &cells[i][j])
		}
	}
	edit(rows[headLines:])
	for i := range lines {
		lines[i] = strings.Join(cells[i], " | ")
	}
	return strings.Join(lines, "\n")
}

// markBest compares the figures as they are printed, and marks all that are equal to the best.
func markBest(cells []*string, sign byte) {
	var best []*string
	var top float64
	for _, cell := range cells {
		x, ok := parseFigure(*cell)
		if sign == '-' {
			x = -x
		}
		switch {
		case !ok:
		case len(best) == 0 || x > top:
			best, top = []*string{cell}, x
		case x == top:
			best = append(best, cell)
		}
	}
	for _, cell := range best {
		*cell = leadingFigure.ReplaceAllString(*cell, "**$0**")
	}
}
