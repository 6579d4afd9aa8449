import { generateKeyPairSync } from "node:crypto";
import path from "node:path";
import { repositoryDir } from "../fixture-file.ts";
import { condaDir } from "./conda.ts";

// Shell scripts that turn lab nodes into a Kubernetes cluster, with authorization disabled.

/** Returns the directory that contains the Kubernetes and etcd binaries. */
const binDir = () =>
  path.join(
    condaDir("kubernetes-node=1.34", "kubernetes-server=1.34", "kubernetes-client=1.34", "etcd"),
    "bin",
  );

/** Returns the base `kubectl` command line. */
export const kubectl = () => [path.join(binDir(), "kubectl"), "--kubeconfig", "/var/lib/kubeconfig"];

/**
 * Starts containerd with the `pods` network, following docs/guides/kubernetes.md, and imports a busybox image
 * as localhost/box:1.
 */
export const startContainerd = `
mkdir -p /etc/cni/net.d /etc/containerd /var/lib/image
cp '${path.join(repositoryDir(), "packaging/plugins/weft-cni")}' /usr/lib/cni/
cat > /etc/cni/net.d/10-weft.conflist << END
{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [{ "type": "weft-cni", "capabilities": { "portMappings": true } }]
}
END
cat > /etc/containerd/config.toml << END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/box:1"
  restrict_oom_score_adj = true # a node of the lab may not lower it
  cni.bin_dir = "/usr/lib/cni"
  containerd.snapshotter = "native"
END
setsid containerd > /var/lib/containerd.log 2>&1 < /dev/null &
cd /var/lib/image
tar -C /var/lib/rootfs -cf layer.tar .
sum=$(sha256sum layer.tar | cut -d ' ' -f 1)
cat > config.json << END
{
  "architecture": "${process.arch === "x64" ? "amd64" : process.arch}",
  "os": "linux",
  "config": { "Cmd": ["/bin/sleep", "100000"], "Env": ["PATH=/bin"] },
  "rootfs": { "type": "layers", "diff_ids": ["sha256:$sum"] }
}
END
echo '[{ "Config": "config.json", "RepoTags": ["localhost/box:1"], "Layers": ["layer.tar"] }]' > manifest.json
tar -cf image.tar manifest.json config.json layer.tar
until ctr version; do sleep 0.1; done > /dev/null 2>&1
for namespace in default k8s.io; do ctr --namespace $namespace images import --snapshotter native image.tar; done
`;

/** Starts the API server at `address` and the controller manager, which populates service endpoints. */
export function startControlPlane(address: string): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return `
mkdir -p /var/lib/control
cd /var/lib/control
echo '${privateKey.export({ type: "sec1", format: "pem" })}' > key.pem
echo 'secret,admin,1,system:masters' > tokens.csv
setsid '${binDir()}/etcd' --data-dir etcd --unsafe-no-fsync > etcd.log 2>&1 < /dev/null &
setsid '${binDir()}/kube-apiserver' --advertise-address=${address} --cert-dir=certificates \\
  --etcd-servers=http://127.0.0.1:2379 --service-cluster-ip-range=10.96.0.0/16 \\
  --token-auth-file=tokens.csv --authorization-mode=AlwaysAllow --disable-admission-plugins=ServiceAccount \\
  --service-account-issuer=https://test --service-account-key-file=key.pem \\
  --service-account-signing-key-file=key.pem > api.log 2>&1 < /dev/null &
${writeKubeconfig(address)}
until ${kubectl().join(" ")} get namespace default; do sleep 0.1; done > /dev/null 2>&1
setsid '${binDir()}/kube-controller-manager' --kubeconfig=/var/lib/kubeconfig --leader-elect=false \\
  --service-account-private-key-file=key.pem > controllers.log 2>&1 < /dev/null &
`;
}

const writeKubeconfig = (address: string) => `
cat > /var/lib/kubeconfig << END
apiVersion: v1
kind: Config
clusters: [{ name: test, cluster: { server: "https://${address}:6443", insecure-skip-tls-verify: true } }]
users: [{ name: admin, user: { token: secret } }]
contexts: [{ name: test, context: { cluster: test, user: admin } }]
current-context: test
END
`;

/** Starts the kubelet and kube-proxy of the node at `address`. The API server is at `server`. */
export const startNode = (address: string, server: string, podSubnet: string) => `
${writeKubeconfig(server)}
mkdir -p /var/lib/kubelet /run/sysctl
# The kubelet sets these for the whole machine. Here it finds files with the values that it wants.
while read -r name value; do
  echo $value > /run/sysctl/\${name##*/}
  mount --bind /run/sysctl/\${name##*/} /proc/sys/$name
done << END
vm/overcommit_memory 1
vm/panic_on_oom 0
kernel/panic 10
kernel/panic_on_oops 1
kernel/keys/root_maxkeys 1000000
kernel/keys/root_maxbytes 25000000
END
for file in /proc/sys/net/bridge/bridge-nf-call-ip*tables; do [ ! -e $file ] || echo 0 > $file; done
cat > /var/lib/kubelet/config.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [127.0.0.11]
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
evictionHard: { memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0% }
END
setsid '${binDir()}/kubelet' --config=/var/lib/kubelet/config.yaml --kubeconfig=/var/lib/kubeconfig \\
  --node-ip=${address} > /var/lib/kubelet.log 2>&1 < /dev/null &
cat > /var/lib/proxy.yaml << END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: { kubeconfig: /var/lib/kubeconfig }
mode: nftables
clusterCIDR: ${podSubnet}
conntrack: { maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s }
END
setsid '${binDir()}/kube-proxy' --config=/var/lib/proxy.yaml > /var/lib/proxy.log 2>&1 < /dev/null &
`;
