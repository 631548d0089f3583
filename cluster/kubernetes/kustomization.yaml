# Apply this folder with `kubectl apply -k`, after the preparation in docs/operate/install.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# The host names in the other four files contain the namespace and the cluster domain, cluster.local.
namespace: ringmaster
resources:
  - directory.yaml
  - fileserver.yaml
# Changing these files restarts the nodes one at a time.
configMapGenerator:
  - name: directory
    files: [directory.toml]
  - name: fileserver
    files: [fileserver.toml]
# Set this to the registry that you pushed the image to.
images:
  - name: ringmaster
    newName: ringmaster
    newTag: latest
