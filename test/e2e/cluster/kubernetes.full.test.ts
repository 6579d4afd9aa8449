import assert from "node:assert/strict";
import { needsKernel } from "../../support/needs-kernel.ts";
import { kubectl, startContainerd, startControlPlane, startNode } from "../../support/peers/kubernetes.ts";
import { findProgram } from "../../support/peers/programs.ts";
import { until } from "../until.ts";
import { clusterTests } from "./test-cluster.ts";

needsKernel("vxlan", "nftables bridge");

const clusterTest = clusterTests();

const serviceAddress = "10.96.0.80";

/** A Service backed by two pods, one per node, that each serve their own name over HTTP. */
const app = `
${["1", "2"]
  .map(
    (n) => `apiVersion: v1
kind: Pod
metadata: { name: web-${n}, labels: { app: web } }
spec:
  nodeName: node${n}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  containers:
    - name: web
      image: localhost/box:1
      imagePullPolicy: Never
      command: [sh, -c, "mkdir -p /tmp; hostname > /tmp/index.html; exec httpd -f -h /tmp"]
      ports: [{ containerPort: 80, hostPort: 8080 }]
      readinessProbe: { httpGet: { port: 80 }, periodSeconds: 1 }
---`,
  )
  .join("\n")}
apiVersion: v1
kind: Service
metadata: { name: web }
spec:
  type: NodePort
  clusterIP: ${serviceAddress}
  selector: { app: web }
  ports: [{ port: 80, nodePort: 30080 }]
`;

clusterTest(
  "Kubernetes pods, containerd containers and weft containers communicate over an overlay network",
  async ({ lab, nodes: [one, two, three] }) => {
    for (const program of ["containerd", "ctr", "loopback"]) findProgram(program);
    const subnet = "10.244.0.0/16";
    await one.ok("network", "create", "-d", "overlay", "--subnet", subnet, "pods");
    await lab.ok("exec", one.name, "sh", "-ec", startControlPlane(one.ipv4));
    for (const { name, ipv4 } of [one, two])
      await lab.ok("exec", name, "sh", "-ec", startContainerd + startNode(ipv4, one.ipv4, subnet));
    const kube = (...args: readonly string[]) => lab.ok("exec", one.name, ...kubectl(), ...args);
    await until("both nodes are registered", async () =>
      /node1\s+node2/.test(await kube("get", "nodes", "-o=custom-columns=:metadata.name")),
    );
    await lab.ok("exec", one.name, "sh", "-ec", `${kubectl().join(" ")} apply -f - << 'END'\n${app}\nEND`);
    await kube("wait", "--for=condition=Ready", "--timeout=60s", "pod/web-1", "pod/web-2");

    const fetch = ["wget", "-qO-"];
    const fromPod = (url: string) => kube("exec", "web-1", "--", ...fetch, url);
    assert.equal(await fromPod("http://web-2.default/"), "web-2");
    const run = ["weft", "run", "--rm", "--network", "pods", "--rootfs", "/", "busybox"];
    assert.equal(await lab.ok("exec", three.name, ...run, ...fetch, "http://web-1.default/"), "web-1");
    const { IPAddress } = (await one.client.container("web-1.default")).Networks.pods ?? {};
    const ctr = ["ctr", "run", "--rm", "--cni", "--snapshotter", "native", "localhost/box:1", "t1"];
    assert.equal(await lab.ok("exec", two.name, ...ctr, ...fetch, `http://${IPAddress}/`), "web-1");

    // The Service balances across both pods, whether the client is one of the pods or a non-Kubernetes host.
    const responses = new Set<string>();
    const service = {
      "a pod": () => fromPod(`http://${serviceAddress}/`),
      "another host": () => three.exec("busybox", ...fetch, `http://${one.ipv4}:30080/`),
    };
    for (const [client, request] of Object.entries(service)) {
      responses.clear();
      await until(`${client} has reached both pods`, async () => responses.add(await request()).size === 2);
    }
    assert.equal(await three.exec("busybox", ...fetch, `http://${two.ipv4}:8080/`), "web-2");

    await kube("delete", "pod", "web-1", "web-2");
    for (const { client } of [one, two])
      await until("the pods are gone", async () => (await client.containers()).length === 0);
  },
);
