# shellcheck shell=bash disable=SC2154
# The cluster's own authority signs for the Service and for further names, and the cluster scales down with it.

echo 'tls: { private: true, names: [registry.example] }' >values.yaml
timed install install_chart
follow TLS
service=$(kubectl get service shoal -o jsonpath='{.spec.clusterIP}')
ask() { curl -fsS --resolve "$1:5000:$service" "https://$1:5000/readyz"; }
eventually refused 'certificate problem' ask registry.example
export SSL_CERT_FILE=$work/ca.crt CURL_CA_BUNDLE=$work/ca.crt
# No waiting: a pod that is ready must have its certificate.
for host in registry.example shoal "shoal.$namespace" "shoal.$namespace.svc"; do ask "$host"; done
refused 'subject name' ask unknown.example
connect "https://shoal.$namespace.svc.cluster.local:5000"
push_some

# The two nodes that go are the majority.
timed '3 to 1' upgrade_chart --set replicas=1
wait_for_nodes 1
pull_all
push after
