# Optional. Apply it to the cluster's namespace, which is the only one that the NetworkPolicy admits.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - cronjob.yaml
images:
  # Set newName to the registry to which you pushed the image.
  - name: tinykv
    newName: registry.example/tinykv
    newTag: 0.1.5
