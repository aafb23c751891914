# shellcheck shell=bash disable=SC2154
# Images are pushed and pulled through Traefik, by the Ingress and by the HTTPRoute. The nodes see the client's address.

certificate tls DNS:ingress.example,DNS:gateway.example
kubectl create secret tls registry-tls --cert=tls.crt --key=tls.key
kubectl apply -f - <<END
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: traefik }
spec: { controller: traefik.io/ingress-controller }
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: { name: traefik }
spec: { controllerName: traefik.io/gateway-controller }
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: public }
spec:
  gatewayClassName: traefik
  listeners: [{ name: https, port: 443, protocol: HTTPS, tls: { certificateRefs: [{ name: registry-tls }] } }]
END
daemon traefik traefik --global.checknewversion=false --entrypoints.https.address="$address:443" \
    --entrypoints.https.http.tls=true --providers.kubernetesingress --providers.kubernetesgateway
export SSL_CERT_FILE=$state/ca.crt CURL_CA_BUNDLE=$state/ca.crt

# Sets the values of block $2 of the manual, with the host $1 and this cluster's names.
use_values() {
    manual Expose "$2" | sed "s/registry.example/$1/; s/gateways/$namespace/; s|10.244.0.0/16|$address|" >values.yaml
    echo 'replicas: 1' >>values.yaml
}

# The client is machine 2.
check() {
    connect "https://$1"
    push "$1" 20M
    pull_all
    curl -sS -i "$url/v2/" | grep -i "^www-authenticate: .*https://$1/"
    on 2 curl -fsS -u "root:$password" -X DELETE "$url/v2/team/app/manifests/$1"
    : >pushed
    eventually has_recorded_client "$1"
}
has_recorded_client() { operate events -o json | jq -c . | grep -F "$1" | grep -F "${address}2"; }

use_values ingress.example 1
install_chart
check ingress.example
use_values gateway.example 2
upgrade_chart
check gateway.example
stop_daemon traefik
