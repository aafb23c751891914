module peer

go 1.27

require (
	github.com/c2h5oh/datasize v0.0.0-20171227191756-4eba002a5eae
	github.com/uber-go/tally v3.3.11+incompatible
	github.com/uber/kraken v0.1.4
)

require (
	github.com/andres-erbsen/clock v0.0.0-20160526145045-9e14626cd129 // indirect
	github.com/cenkalti/backoff v2.2.1+incompatible // indirect
	github.com/docker/distribution v0.0.0-20191024225408-dee21c0394b5 // indirect
	github.com/garyburd/redigo v1.6.0 // indirect
	github.com/go-chi/chi v0.0.0-20190316151245-d08916613452 // indirect
	github.com/golang/protobuf v1.4.0 // indirect
	github.com/jackpal/bencode-go v0.0.0-20180813173944-227668e840fa // indirect
	github.com/pressly/chi v4.0.2+incompatible // indirect
	github.com/spaolacci/murmur3 v0.0.0-20170819071325-9f5d223c6079 // indirect
	github.com/willf/bitset v0.0.0-20190228212526-18bd95f470f9 // indirect
	go.uber.org/atomic v1.4.0 // indirect
	go.uber.org/multierr v1.1.0 // indirect
	go.uber.org/zap v0.0.0-20190327195448-badef736563f // indirect
	golang.org/x/net v0.0.0-20190620200207-3b0461eec859 // indirect
	golang.org/x/sync v0.0.0-20190423024810-112230192c58 // indirect
	golang.org/x/time v0.0.0-20190308202827-9d24e82272b4 // indirect
	google.golang.org/protobuf v1.21.0 // indirect
)
