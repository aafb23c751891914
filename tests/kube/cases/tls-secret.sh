# shellcheck shell=bash disable=SC2154
# The nodes use a given certificate, take a renewed one without a restart, and scale down with it.

host=shoal.$namespace.svc.cluster.local
renew() {
    certificate tls "DNS:$host"
    kubectl create secret tls own --cert=tls.crt --key=tls.key --dry-run=client -o yaml | kubectl apply -f -
}
renew
echo 'tls: { secretName: own }' >values.yaml
timed install install_chart --set replicas=4
export SSL_CERT_FILE=$state/ca.crt CURL_CA_BUNDLE=$state/ca.crt
connect "https://$host:5000"
push_some
before=$(pods shoal-{0,1,2})

renew
serial_at() { openssl s_client -connect "$1:5000" </dev/null 2>/dev/null | openssl x509 -noout -serial; }
for pod in $(kubectl get pods -o jsonpath='{.items[*].status.podIP}'); do
    eventually prints "$(openssl x509 -in tls.crt -noout -serial)" serial_at "$pod"
done

timed '4 to 3' upgrade_chart
wait_for_nodes 3
same "$(pods)" "$before"
pull_all
