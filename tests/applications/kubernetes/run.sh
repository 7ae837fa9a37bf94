#!/usr/bin/env bash
# Kubernetes' API server on the etcd API. scripts/test-applications.sh provides the cluster.
set -euo pipefail
# shellcheck source=scripts/lib.sh
source scripts/lib.sh

bash scripts/setup.sh python kube-apiserver
python3 -B tests/applications/kubernetes/check.py "$(kube_apiserver)"
