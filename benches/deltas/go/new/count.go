package main

import (
	"bufio"
	"encoding/json"
	"net/http"
	"strings"
)

func init() {
	http.HandleFunc("POST /count", count)
}

// count is the handler that only the new version has.
func count(w http.ResponseWriter, r *http.Request) {
	counts := map[string]int{}
	words := bufio.NewScanner(r.Body)
	words.Split(bufio.ScanWords)
	for words.Scan() {
		counts[strings.ToLower(words.Text())]++
	}
	if err := words.Err(); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	json.NewEncoder(w).Encode(counts)
}
