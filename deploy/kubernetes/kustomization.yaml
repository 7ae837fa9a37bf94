apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - budgets.yaml
  - network-policy.yaml
  - scheduler.yaml
  - store.yaml
images:
  # Set newName to the registry to which you pushed the image.
  - name: tinykv
    newName: registry.example/tinykv
    newTag: 0.1.5
