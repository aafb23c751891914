// A small web server, as content for the images of benches/pairs.
package main

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"html/template"
	"io"
	"log/slog"
	"net/http"
	"os"
	"time"
)

var page = template.Must(template.New("page").Parse("<h1>Hello, {{.}}</h1>\n"))

func greet(w http.ResponseWriter, r *http.Request) {
	page.Execute(w, r.PathValue("name"))
}

func status(w http.ResponseWriter, r *http.Request) {
	json.NewEncoder(w).Encode(map[string]any{"time": time.Now(), "client": r.RemoteAddr})
}

func digest(w http.ResponseWriter, r *http.Request) {
	hash := sha256.New()
	io.Copy(hash, r.Body)
	fmt.Fprintf(w, "%x\n", hash.Sum(nil))
}

func compress(w http.ResponseWriter, r *http.Request) {
	writer := gzip.NewWriter(w)
	defer writer.Close()
	io.Copy(writer, r.Body)
}

func main() {
	http.HandleFunc("GET /hello/{name}", greet)
	http.HandleFunc("GET /status", status)
	http.HandleFunc("POST /digest", digest)
	http.HandleFunc("POST /compress", compress)
	slog.Error("the server stopped", "error", http.ListenAndServe("127.0.0.1:8080", nil))
	os.Exit(1)
}
