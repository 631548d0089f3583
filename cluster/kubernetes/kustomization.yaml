# `kubectl apply -k` takes this folder; docs/operate/install.md has the commands before it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# The host names in the other four files contain the namespace and the cluster domain, cluster.local.
namespace: ringmaster
resources:
  - directory.yaml
  - fileserver.yaml
# A change of these files restarts the nodes, one after the other.
configMapGenerator:
  - name: directory
    files: [directory.toml]
  - name: fileserver
    files: [fileserver.toml]
# Where you have pushed the image.
images:
  - name: ringmaster
    newName: ringmaster
    newTag: latest
