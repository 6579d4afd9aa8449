// Tests the image, login, volume, secret and stack commands against a fake daemon.
import assert from "node:assert/strict";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type PullProgress, type RegistryAccess, ServiceSpec, type StackSpec } from "../../src/api/index.ts";
import { CliContext } from "../../src/cli/framework/context.ts";
import { WeftError } from "../../src/core/index.ts";
import { type Call, sampleImage, sampleTask, sampleWebService } from "../api/fake-service.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";
import { type CliTestOptions, weft } from "./cli-fixture.ts";

/** Environment for a user with no registry credentials. */
const anonymous = { HOME: "/not/there", XDG_RUNTIME_DIR: "/not/there" };
const run = (line: string, use: CliTestOptions = {}) => weft(line.split(" "), { env: anonymous, ...use });
const hello = btoa("hello");

for (const [line, ...expected] of [
  ["pull nginx", ["pullImage", { Name: "nginx", IfMissing: false }]],
  ["images nginx", ["images", { reference: ["nginx"] }]],
  ["image import a.tar mine", ["importImage", { Path: "/home/me/here/a.tar", Name: "mine" }]],
  ["image load -i ../a.tar", ["loadImages", { Path: "/home/me/a.tar" }]],
  ["tag nginx:1 mine", ["tagImage", "nginx:1", "mine"]],
  ["rmi -f a/b c", ["removeImage", "a/b", { force: true }], ["removeImage", "c", { force: true }]],
  ["image prune -f", ["pruneImages", { all: false }]],
  ["image prune -af", ["pruneImages", { all: true }]],
  ["image prune -a"],
  [
    "volume create -o type=tmpfs --label a v",
    ["createVolume", { Name: "v", Options: { type: "tmpfs" }, Labels: { a: "" } }],
  ],
  ["volume prune -f"],
  ["volume prune -a"],
  ["volume prune -af --filter label=a", ["pruneVolumes", { label: ["a"] }]],
  ["secret create -l a=b key -", ["createSecret", { Name: "key", Labels: { a: "b" }, Data: hello }]],
  ["config create site -", ["createConfig", { Name: "site", Labels: {}, Data: hello }]],
  ["rm -fv web", ["removeContainer", "web", { force: true }]],
  ["config rm site", ["removeConfig", "site"]],
] satisfies (readonly [string, ...Call[]])[])
  test(`weft ${line} sends the expected requests`, async () => {
    const { calls } = await run(line, { input: "hello" });
    assert.deepEqual(
      calls
        .filter(([name]) => name !== "info")
        .map((call) => call.filter((part) => !(part instanceof AbortSignal))),
      expected,
    );
  });

test("run honors --pull and skips the pull with --rootfs", async () => {
  for (const [options, expected] of [
    ["nginx", [true]],
    ["--pull always nginx", [false]],
    ["--pull never nginx", []],
    ["--rootfs / nginx", []],
  ] as const) {
    const pulls: boolean[] = [];
    const pullImage = async function* ({ IfMissing }: { readonly IfMissing: boolean }) {
      pulls.push(IfMissing);
      yield { Step: "done", Bytes: 0, Id: sampleImage.Id };
    };
    const { status } = await run(`run -d ${options}`, { service: { pullImage } });
    assert.deepEqual([status, pulls], [0, expected], options);
  }
});

test("suggests --rootfs after a failed pull only if the image name matches a host binary", async () => {
  const failing = (...steps: readonly PullProgress[]): CliTestOptions => ({
    env: { ...anonymous, PATH: "/bin" },
    service: {
      async *pullImage() {
        yield* steps;
      },
    },
  });
  const notFound = failing({ Step: "failed", Bytes: 0, Error: "no such image" });
  assert.match((await run("pull a", failing())).stderr, /did not report the result of pulling a/);
  assert.equal((await run("run -d not-a-program", notFound)).stderr, "weft: no such image\n");
  const { status, stderr, calls } = await run("run -d -e A=b sh -c a;b", notFound);
  assert.deepEqual(
    [status, stderr, calls.length],
    [
      125,
      "weft: no such image. To run the host's sh binary instead: weft run -d -e A=b --rootfs / sh -c 'a;b'\n",
      1,
    ],
  );
});

test("image ls prints one row per tag and one per untagged image", async () => {
  const images = () => [
    { ...sampleImage, RepoTags: ["nginx:1", "host:5000/mine:2"] },
    { ...sampleImage, RepoTags: [] },
    { ...sampleImage, RepoTags: [], PulledAs: `nginx:2@sha256:${"1".repeat(64)}` },
  ];
  const listed = async (options: string) => (await run(`images ${options}`, { service: { images } })).stdout;
  assert.equal(
    await listed("--format {{.Repository}},{{.Tag}},{{.Size}}"),
    "nginx,1,192MB\nhost:5000/mine,2,192MB\nnginx,<none>,192MB\nnginx,<2>,192MB\n",
  );
  assert.equal((await listed("-q")).split("\n").length, 4);
});

test("volume rm -f ignores a missing volume but not other errors", async () => {
  for (const [options, code, expected] of [
    ["-f v", "VOLUME_NOT_FOUND", 0],
    ["v", "VOLUME_NOT_FOUND", 1],
    ["-f v", "VOLUME_IN_USE", 1],
  ] as const) {
    const removeVolume = () => Promise.reject(new WeftError(code, "no"));
    assert.equal((await run(`volume rm ${options}`, { service: { removeVolume } })).status, expected);
  }
});

const credentials = { Registry: "example.org", Username: "ann", Password: "secret" };

async function loggedIn(t: TestContext) {
  const env = { ...anonymous, HOME: temporaryDir(t) };
  await run("login -u ann --password-stdin https://example.org/", { env, input: "secret\n" });
  return env;
}

test("pull sends saved login credentials only to the matching registry", async (t) => {
  const env = await loggedIn(t);
  const file = join(env.HOME, ".config/weft/auth.json");
  const checkAuth = () => Promise.reject(new WeftError("LOGIN_FAILED", "no"));
  assert.equal((await run("login -u bob -p x example.org", { env, service: { checkAuth } })).status, 1);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  const requestOf = async (image: string) => (await run(`pull ${image}`, { env })).calls[0]?.[1];
  assert.deepEqual(await requestOf("example.org/a"), {
    Name: "example.org/a",
    IfMissing: false,
    AuthConfig: credentials,
  });
  assert.deepEqual(await requestOf("example.com/a"), { Name: "example.com/a", IfMissing: false });
  await run("logout example.org", { env });
  assert.doesNotMatch(readFileSync(file, "utf8"), /example/);
});

for (const [line, message] of [
  ["run -v a/b:/data nginx", /For a host path, use .\/a\/b/],
  ["service create --name a --secret source=a,mode=4755 nginx", /such as source=NAME/],
  ["login --password-stdin", /requires --username/],
  ["login -u a -p b --password-stdin", /cannot be combined/],
  ["login -u a --password-stdin", /username and password are required/],
  ["login -u a", /cannot prompt without a terminal/],
] as const)
  test(`rejects weft ${line}`, async () => {
    const { stderr, calls } = await run(line);
    assert.match(stderr, message);
    assert.deepEqual(calls, []);
  });

const composeFile = `services:
  door:
    image: example.org/door
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "/srv:/srv"]
`;

/** Runs `stack deploy` and returns the request that the daemon received. */
async function deployed(options: string, env: NonNullable<CliTestOptions["env"]>, input = composeFile) {
  const { calls, stderr } = await run(`stack deploy -d -c - ${options}a`, { env, input });
  const request = calls.find(([name]) => name === "deployStack")?.[2];
  return { stderr, ...(request as StackSpec & { readonly Registries: RegistryAccess }) }; // validated by the route
}

test("stack deploy shares credentials only with --with-registry-auth", async (t) => {
  const env = await loggedIn(t);
  for (const [options, WithRegistryAuth, resolve] of [
    ["", false, {}],
    ["--with-registry-auth --resolve-image always ", true, { Resolve: "always" }],
  ] as const)
    assert.deepEqual((await deployed(options, env)).Registries, {
      AuthConfigs: [credentials],
      WithRegistryAuth,
      ...resolve,
    });
  assert.match((await deployed("--with-registry-auth ", anonymous)).stderr, /no credentials for example.org/);
});

test("stack deploy --discovery-socket replaces a docker.sock mount with weft's own socket", async () => {
  const sources = async (options: string) =>
    (await deployed(options, anonymous)).Services[0]?.Container.Command.Mounts.map(({ Source }) => Source);
  assert.deepEqual(await sources(""), ["/var/run/docker.sock", "/srv"]);
  assert.deepEqual(await sources("--discovery-socket "), ["/run/weft/discovery/docker.sock", "/srv"]);
});

test("--discovery-socket places the socket's users on managers, and a stack's own Traefik needs it", async () => {
  const input = `services:
  proxy: { image: "traefik:v3", volumes: ["/var/run/docker.sock:/var/run/docker.sock"] }
  web: { image: web, labels: [traefik.http.routers.web.rule=Host(a)] }`;
  const refused = await run("stack deploy -d -c - a", { input });
  assert.match(refused.stderr, /a_proxy mounts the Docker socket.*a_web.*Deploy with --discovery-socket/);
  assert.ok(!refused.calls.some(([name]) => name === "deployStack"));
  const { Services } = await deployed("--discovery-socket ", anonymous, input);
  assert.deepEqual(
    Services.map(({ Constraints }) => Constraints),
    [["node.role==manager"], []],
  );
});

test("a service keeps weft's socket if a later deploy omits --discovery-socket", async () => {
  const Mounts = [
    { Type: "bind", Source: "/run/weft/discovery/docker.sock", Target: "/var/run/docker.sock" },
  ];
  const Spec = ServiceSpec.parse({ Name: "a_door", Container: { Command: { Mounts } } });
  const sources: string[] = [];
  await weft("stack deploy -d -c - a".split(" "), {
    input: composeFile,
    service: {
      services: async () => [{ ...sampleWebService, Spec }],
      async deployStack(_, { Services }) {
        sources.push(
          ...Services.flatMap(({ Container }) => Container.Command.Mounts.map(({ Source }) => Source)),
        );
        return [];
      },
    },
  });
  assert.deepEqual(sources, [Mounts[0]?.Source, "/srv"]);
});

test("stack config prints the merged Compose files without contacting the daemon", async (t) => {
  const file = join(temporaryDir(t), "later.yaml");
  writeFileSync(file, "services: { door: { image: door:$TAG } }");
  const { stdout, calls } = await run(`stack config -c - -c ${file}`, {
    env: { TAG: "2" },
    input: composeFile,
  });
  assert.match(stdout, /image: "?door:2.*\/srv:\/srv/s);
  assert.deepEqual(calls, []);
});

test("service update doesn't send credentials for an image that only a remote daemon named", async (t) => {
  const env = await loggedIn(t);
  const Spec = ServiceSpec.parse({ Name: "web", Container: { Command: { Image: "example.org/web" } } });
  const service = { service: async () => ({ ...sampleWebService, Spec }) };
  const sent = async (options: string) => {
    const { calls } = await run(`service update -d ${options} web`, { env, service });
    const request = calls.find(([name]) => name === "updateService")?.[2];
    return (request as { readonly Registries: RegistryAccess }).Registries.AuthConfigs; // validated by the route
  };
  assert.deepEqual(await sent("--replicas 2"), [credentials]);
  t.mock.getter(CliContext.prototype, "isRemote", () => true);
  assert.deepEqual(await sent("--replicas 2"), []);
  assert.deepEqual(await sent("--replicas 2 --with-registry-auth"), [credentials]);
  assert.deepEqual(await sent("--image example.org/web:2"), [credentials]);
});

test("service update suggests --force when the image name is unchanged", async () => {
  const Spec = ServiceSpec.parse({ Name: "web", Container: { Command: { Image: "mine" } } });
  const service = { service: async () => ({ ...sampleWebService, Spec }) };
  for (const [options, showsHint] of [
    ["--image mine", true],
    ["--image mine --force", false],
    ["--image other", false],
  ] as const)
    assert.equal(
      /use --force/.test((await run(`service update -d ${options} web`, { service })).stderr),
      showsHint,
      options,
    );
});

test("service create suggests running a host binary with --rootfs only after an image error", async () => {
  const suggests = async (service: NonNullable<CliTestOptions["service"]>, flag = "-q") => {
    const image = () => {
      throw new WeftError("IMAGE_NOT_FOUND", "x");
    };
    const use = { env: { ...anonymous, PATH: "/bin" }, service: { image, ...service } };
    return (await run(`service create ${flag} --name web sh`, use)).stderr.includes("--rootfs / sh");
  };
  for (const details of [{ image: "sh" }, {}]) {
    const createService = () => Promise.reject(new WeftError("INVALID_NAME", "x", { details }));
    assert.equal(await suggests({ createService }), "image" in details);
  }
  for (const State of ["rejected", "failed"] as const) {
    const service = async () => ({ ...sampleWebService, Converged: false, Problems: ["x"] });
    const tasks = async () => [{ ...sampleTask, State, Image: "sh" }];
    assert.equal(await suggests({ service, tasks }), State === "rejected");
    assert.equal(await suggests({ service, tasks, image: () => sampleImage }), false);
  }
  for (const Image of ["sh", `sh@sha256:${"0".repeat(64)}`]) {
    const Spec = ServiceSpec.parse({ Name: "web", Container: { Command: { Image } } });
    const service = async () => ({ ...sampleWebService, Spec });
    const createService = async () => ({ Id: sampleWebService.Id, Version: 1, Warnings: ["x"] });
    assert.equal(await suggests({ service, createService }, "-d"), Image === "sh");
  }
});

test("stack deploy asks for the newest images of the services whose pull_policy does", async () => {
  const policies = ["always", "daily", "missing"].map(
    (policy) => `  ${policy}: { image: db, pull_policy: ${policy} }`,
  );
  const { AlwaysPull, stderr } = await deployed("", anonymous, ["services:", ...policies].join("\n"));
  assert.deepEqual(AlwaysPull, ["a_always", "a_daily"]);
  assert.doesNotMatch(stderr, /always|daily/);
});
