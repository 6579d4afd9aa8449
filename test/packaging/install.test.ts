// Runs install.sh on a throwaway copy of /usr and /etc, with a fake weft and fake system commands.
// install.full.test.ts runs it against the real ones.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { readFixture, repositoryDir } from "../support/fixture-file.ts";
import { findProgram } from "../support/peers/programs.ts";

const installer = path.join(repositoryDir(), "install.sh");
const portCheck = path.join(repositoryDir(), "packaging/check-ports.sh");

/** Runs shell commands on a fresh fake host, without a terminal, and returns their output. */
function onHost(commands: string): string {
  const script = `${readFixture("installer-host.sh")}\n${commands}`;
  return execFileSync("setsid", ["--wait", "unshare", "--mount", "sh", "-ec", script], {
    input: readFileSync(installer),
    env: { PATH: "/usr/sbin:/usr/bin:/sbin:/bin" },
    encoding: "utf8",
  });
}

test("install.sh and check-ports.sh pass shellcheck", () => {
  const { status, stdout } = spawnSync(findProgram("shellcheck"), [installer, portCheck], {
    encoding: "utf8",
  });
  assert.equal(status, 0, stdout);
});

test("install.sh does nothing if its download was truncated", () => {
  const output = onHost(`for missing in $(seq 2 30) 1000 10000; do
    head -c -$missing install.sh | sh -s -- --help 2>&1 | grep -E 'Usage|Nothing to install' || true
  done`);
  assert.equal(output, "");
});

for (const [setup, options, message] of [
  ["LIBC=", "", /use musl/],
  ["LIBC='glibc 2.9'", "", /requires glibc .* has glibc 2\.9/],
  ["CPU=riscv64", "", /64-bit system on riscv64/],
  ["CPU=aarch64 BITS=32", "", /32-bit system on aarch64/],
  ["CPU=aarch64", "", /has no arm64 package/],
  ["FREE=399", "", /Not enough disk space/],
  ["echo >> 2.0.0/weft_2.0.0_amd64.deb", "", /Checksum mismatch/],
  ["echo >> 2.0.0/weft_2.0.0_amd64.deb", "--from 2.0.0/*.deb", /Checksum mismatch for weft_2/],
  ["echo junk > weft.tar.gz", "--from weft.tar.gz", /Cannot unpack/],
  ["", "--from nowhere", /Cannot fetch nowhere\/SHA256SUMS/],
  ["", "--from http://example.org/v2", /Refusing to download \S+ over plain HTTP/],
  ["FAILING='weft --version'", "", /does not run on this amd64 host/],
  ["FAILING='weft doctor*'", "", /weft doctor from \S+ does not run/],
  ["FINDING='problem cgroups ;cgroups: read-only'", "", /found problems: cgroups: read-only/],
  ["WIREGUARD=no-tun BINARIES=", "", /aborted: WireGuard is no-tun.* use --wireguard=false/],
  ["WIREGUARD=missing MANAGER=pacman", "--wireguard --ignore-problems", /aborted: WireGuard is missing/],
  ["DEB=installed", "--from 2.0.0/*.tar.gz", /formats that this host accepts: deb\n/],
  ['BINARIES="weft"; ln -s /bin/true bin/weft', "", /was not installed from a weft package/],
  ["PORTS=3", "--yes", /about the ports. To let the firewall close the ports, use --close-ports/],
  ["PORTS=4", "", /--close-ports. Nothing was changed/],
  ["", "--form x", /unknown option --form/],
] as const)
  test(`install.sh changes nothing after the error: ${message.source}`, () => {
    const output = onHost(`${setup}\nrun --from 2.0.0 ${options}; installed`);
    assert.match(output, message);
    assert.match(output, /exit 1\n$/);
    assert.doesNotMatch(output, /^\+ /m);
  });

for (const [manager, command] of [
  ["apt-get", /^\+ apt-get install --yes --no-remove .*\/weft_2\.0\.0_amd64\.deb$/m],
  ["dnf", /^\+ dnf install --assumeyes \S+\/weft-2\.0\.0-1\.x86_64\.rpm$/m],
  ["yum", /^\+ yum install --assumeyes \S+\.rpm$/m],
  ["zypper", /^\+ zypper --non-interactive install --no-force-resolution .*\.rpm$/m],
  ["pacman", /^Installing weft 2\.0\.0\n\+ systemctl daemon-reload$/m],
] as const)
  test(`install.sh selects the package for a host with ${manager}`, () => {
    const output = onHost(`MANAGER=${manager} FAILING='apt-get update'; run --from 2.0.0`);
    assert.match(output, command);
    assert.match(
      output,
      /enable weft.service\n\+ systemctl start weft.service\n.*2\.0\.0 is ready.\nexit 0\n$/s,
    );
  });

test("install.sh syncs a tarball's files before it moves the old ones away", () => {
  const output = onHost(`preinstall 1.0.0
    printf '#!/bin/sh\\necho synced $2 with $(ls /usr/lib/weft-install)\\n' > bin/sync && chmod +x bin/sync
    MANAGER=pacman run --from 2.0.0`);
  assert.match(output, /^synced \S+\/new with (?!.*old).*\nsynced \/usr\/lib\/weft with .*old/m);
});

test("install.sh installs only missing dependencies, so Docker CE keeps its runc", () => {
  const output = onHost("BINARIES='runc skopeo'; run --from 2.0.0 --manager");
  assert.deepEqual(output.match(/(?<=^\+ apt-get install .* )[\w-]+$/gm), [
    "conmon",
    "ca-certificates",
    "tini",
    "etcd-server",
  ]);
  assert.match(output, /disable --now etcd/);
});

for (const [manager, outcome] of [
  ["apt-get", /^\+ apt-get install .* libatomic1\nChecking the host.*exit 0/ms],
  ["dnf", /^\+ dnf install --assumeyes libatomic\nChecking the host.*exit 0/ms],
  ["zypper", /^\+ zypper .* libatomic1\nChecking the host.*exit 0/ms],
  ["pacman", /Cannot install libatomic\. Install it manually and try again\nexit 1\n$/],
] as const)
  test(`install.sh provides Node's libatomic before it runs weft on a host with ${manager}`, () => {
    assert.match(onHost(`MANAGER=${manager} LDD='libatomic.so.1 => not found'; run --from 2.0.0`), outcome);
  });

for (const manager of ["apt-get", "dnf", "yum", "zypper"])
  test(`install.sh gets wireguard-go from ${manager} if the kernel has no WireGuard`, () =>
    assert.match(
      onHost(`MANAGER=${manager} WIREGUARD=missing; run --from 2.0.0`),
      new RegExp(`^\\+ ${manager} [^\\n]* wireguard-go\\nnote: WireGuard is userspace\\n.*exit 0\\n$`, "ms"),
    ));

test("install.sh leaves out wireguard-go where it isn't needed", () => {
  for (const [support, options] of [
    ["available", "--wireguard"],
    ["userspace", ""],
    ["missing", "--wireguard=false"],
    ["no-tun", "--wireguard=false"],
  ]) {
    const output = onHost(`WIREGUARD=${support}; run --from 2.0.0 ${options}`);
    assert.doesNotMatch(output, /wireguard-go/);
    assert.match(output, /exit 0\n$/);
  }
});

for (const [problem, setup] of [
  ["the distribution has no wireguard-go", "FAILING='* wireguard-go'"],
  ["the wireguard-go package has no binary of that name", "WITH_WIREGUARD_GO=missing"],
])
  test(`install.sh refuses a new host, but not an upgrade, if ${problem}`, () => {
    const host = `WIREGUARD=missing BINARIES= ${setup}`;
    assert.match(
      onHost(`${host}; run --from 2.0.0; installed`),
      /wireguard-go\nInstallation aborted.*\nexit 1\n$/,
    );
    for (const options of ["", "--stage /usr/lib"])
      assert.match(
        onHost(`${host}; preinstall 1.0.0; run --from 2.0.0 ${options}`),
        /^WireGuard is missing\n.*exit 0\n$/ms,
      );
  });

test("install.sh adds wireguard-go in an upgrade, and to a host that already has the version", () => {
  for (const [version, options] of [
    ["1.0.0", "--stage /usr/lib --from 2.0.0"],
    ["2.0.0", "--stage /usr/lib --from 2.0.0"],
    ["2.0.0", "--provision"],
  ])
    assert.match(onHost(`WIREGUARD=missing; preinstall ${version}; run ${options}`), /^\+ .* wireguard-go$/m);
});

test("install.sh fails without a required dependency, and warns about an optional one", () => {
  const without = (name: string) => onHost(`BINARIES= FAILING='* ${name}'; run --from 2.0.0; installed`);
  assert.match(without("runc"), /Cannot install runc.*\nexit 1\n$/);
  assert.match(without("skopeo"), /Cannot install skopeo.*exit 0/s);
});

for (const [before, options, after, message] of [
  ["1.10.0", "", "2.0.0", /replacing 1\.10\.0/],
  ["2.0.0-rc.1", "", "2.0.0", /replacing 2\.0\.0-rc\.1/],
  ["2.0.0", "", "2.0.0", /already installed/],
  ["10.0.0", "", "10.0.0", /Keeping weft 10\.0\.0, which is newer/],
  ["10.0.0", "--from 2.0.0/*.tar.gz", "10.0.0", /Keeping weft/],
  ["10.0.0", "--reinstall", "2.0.0", /replacing 10\.0\.0/],
] as const)
  test(`install.sh 2.0.0 ${options} leaves ${after} on a host with ${before}`, () => {
    const output = onHost(`preinstall ${before}; run --from 2.0.0 ${options}; installed`);
    assert.match(output, message);
    assert.equal(output.includes("restart"), before !== after);
    assert.ok(output.endsWith(`exit 0\n/usr/lib/weft\n/usr/lib/weft-${after}\n`), output);
  });

for (const [where, root, setup] of [
  ["the running daemon's directory", "/var/lib/other", "preinstall 1.0.0; ROOT=/var/lib/other"],
  ["the default directory", "/var/lib/weft", ""],
  [
    "the directory in a stopped daemon's options",
    "/var/lib/other",
    `echo 'WEFT_OPTIONS="--root /var/lib/other"' > /etc/default/weft`,
  ],
] as const)
  test(`install.sh changes nothing if the new weft cannot use the data in ${where}`, () => {
    const output = onHost(`${setup}
      add_store ${root}; FAILING='weft store check --root ${root}'; run --from 2.0.0 --ignore-problems`);
    assert.ok(output.endsWith(`cannot use the data in ${root}. Nothing was changed\nexit 1\n`), output);
    assert.doesNotMatch(output, /^\+ /m);
  });

test("install.sh --reinstall checks the data, except in a downgrade", () => {
  const over = (version: string) =>
    onHost(`preinstall ${version}; add_store $ROOT; FAILING='weft store*'; run --from 2.0.0 --reinstall`);
  assert.match(over("2.0.0"), /cannot use the data.*\nexit 1\n$/);
  assert.match(over("3.0.0"), /exit 0\n$/);
});

test("install.sh installs a release candidate, but prefers the final release", () => {
  const output = onHost(`release 2.0.0-rc.1; run --from 2.0.0-rc.1
    cat 2.0.0-rc.1/SHA256SUMS >> 2.0.0/SHA256SUMS; run --from 2.0.0`);
  assert.match(output, /weft 2\.0\.0-rc\.1 is ready.*weft 2\.0\.0 is ready/s);
});

test("install.sh completes a half-installed .deb", () =>
  assert.match(onHost("preinstall 2.0.0; DEB=unpacked; run --from 2.0.0"), /--configure.*--reinstall/s));

test("install.sh fails if the daemon does not start, is not managed by systemd, or reports problems", () => {
  assert.match(
    onHost("FAILING='systemctl start*'; run --from 2.0.0"),
    /journalctl.*failed to start.*exit 1/s,
  );
  assert.match(onHost("preinstall 1.0.0; FAILING='*is-active*'; run --from 2.0.0"), /not managed.*exit 1/s);
  assert.match(
    onHost("FINDING='problem x'; run --from 2.0.0 --ignore-problems"),
    /weft is installed, but weft doctor found problems\nexit 1/,
  );
});

for (const [title, healthyAt, doctorTakes, result] of [
  ["does not wait for a healthy daemon", 0, 0, "is ready.\nexit 0\n0"],
  ["waits for the daemon to reconnect", 6, 0, "is ready.\nexit 0\n6"],
  ["reports a problem that lasts 30 seconds", 999, 0, "found problems\nexit 1\n30"],
  ["counts a slow doctor toward the timeout", 999, 10, "found problems\nexit 1\n44"],
] as const)
  test(`install.sh ${title} after an upgrade`, () => {
    const output = onHost(`preinstall 1.0.0; HEALTHY_AT=${healthyAt} DOCTOR_TAKES=${doctorTakes}
      run --from 2.0.0; date +%s`);
    assert.ok(output.endsWith(`${result}\n`), output);
  });

test("install.sh starts the daemon directly on a host without systemd, which node add rejects", () =>
  assert.match(
    onHost("rmdir /run/systemd/system; FAILING='weft info'; run --from 2.0.0; run --inspect"),
    /\+ weft up\n.*after each boot.*exit 0\nThe host is not running systemd.*exit 1/s,
  ));

test("install.sh adds an engine only with consent, and never over existing data", () => {
  const addsDocker = (commands: string) =>
    onHost(`FINDING='engine/not-added docker'; ${commands}`).includes("+ weft engine add docker");
  const answer = (text: string) =>
    `echo ${text} | script -qec 'cat install.sh | sh -s -- --from 2.0.0 3>&1' /dev/null`;
  assert.equal(addsDocker("run --from 2.0.0"), false);
  assert.match(onHost("FINDING='engine/not-added docker'; run --from 2.0.0"), /run weft engine add docker/);
  assert.equal(addsDocker("run --from 2.0.0 --yes"), true);
  assert.equal(addsDocker(answer("y")), true);
  assert.equal(addsDocker(answer("n")), false);
  assert.equal(addsDocker("mkdir -p /var/lib/weft/volumes; run --from 2.0.0 --yes"), false);
  assert.equal(addsDocker("preinstall 1.0.0; run --from 2.0.0 --yes"), false);
});

test("install.sh uses the release directory that contains it, but never the working directory", () =>
  assert.match(
    onHost("cp install.sh 2.0.0; cd 2.0.0; run; sh install.sh"),
    /^Nothing to install.*exit 1\n.*weft 2\.0\.0 is ready/s,
  ));

test("install.sh builds the clone that contains it, and explains a missing or old Node", () => {
  const inClone = (setup: string) =>
    onHost(`mkdir packaging; touch packaging/build.mjs package.json; ${setup}; sh install.sh || true`);
  const { engines } = JSON.parse(readFileSync(path.join(repositoryDir(), "package.json"), "utf8"));
  assert.ok(inClone("true").startsWith(`Building weft requires Node.js ${engines.node.slice(2)} or later`));
  assert.match(inClone("BINARIES='node npm' NODE=18.19.0"), /but found 18\.19\.0/);
  assert.match(
    inClone("BINARIES='node npm' NODE=26.10.0"),
    /^\[1\/3.*npm ci.*^\[2\/3.*^\[3\/3.*^skipping the fast path.*--format deb amd64.*weft 2\.0\.0 is ready/ms,
  );
  assert.match(inClone("BINARIES='node npm' NODE=26.10.0 FAILING='npm run*'"), /The build failed\n$/);
});

test("install.sh builds a clone as the user, then reruns itself with sudo", () => {
  const asUser = (binaries: string) =>
    onHost(`mkdir packaging; touch packaging/build.mjs package.json
      echo 'echo 1000' > bin/id; echo 'echo "+ sudo $*"' > bin/sudo; chmod +x bin/id bin/sudo
      BINARIES='${binaries}' NODE=26.10.0; sh install.sh --yes || true`);
  assert.match(
    asUser("node npm sudo"),
    /--format deb amd64\n\+ sudo sh install\.sh --from \S+\/install --yes\n$/,
  );
  assert.match(asUser("node npm"), /requires root/);
});

test("install.sh describes the host for node add", () =>
  assert.equal(
    onHost("preinstall 1.0.0; run --inspect"),
    "hostname=east\narchitecture=amd64\nformats=tar.gz deb\nversion=1.0.0\nrunning=1.0.0\nspare_mb=600\ninfo={}\nexit 0\n",
  ));

const stage = "preinstall 1.0.0; mkdir /usr/lib/staging; run --stage /usr/lib/staging --from 2.0.0";

test("install.sh --stage leaves the installed weft alone, and --switch needs no download", () => {
  const [staging = "", switching = ""] = onHost(
    `DEB=installed; ${stage}; installed; echo switching
    rm -r 2.0.0; run --switch /usr/lib/staging; installed; ls /usr/lib/staging`,
  ).split("switching\n");
  assert.match(
    staging,
    /apt-get update.*--download-only.*\nstaged=2\.0\.0\nexit 0\n\S+weft\n\S+weft-1\.0\.0\n$/s,
  );
  assert.doesNotMatch(staging, /systemctl/);
  assert.match(switching, /^\+ apt-get install .*weft_2\.0\.0_amd64\.deb\n.*exit 0\n.*weft-2\.0\.0\n$/s);
});

test("install.sh --switch restarts a daemon that the package left running", () => {
  assert.match(
    onHost(`${stage}; RUNNING=1.0.0 run --switch /usr/lib/staging`),
    /stop weft.service\n.*start weft/s,
  );
  assert.doesNotMatch(onHost(`${stage}; run --switch /usr/lib/staging`), /stop weft/);
});

test("install.sh --switch refuses after another installation has interfered", () => {
  const after = (commands: string) => onHost(`${stage}; ${commands}; run --switch /usr/lib/staging`);
  assert.match(after("rm -r /usr/lib/staging"), /removed the staged package\nexit 1\n$/);
  assert.match(after("preinstall 3.0.0"), /has installed weft 3\.0\.0\nexit 1\n$/);
});

test("install.sh --uninstall disconnects engines and stops containers before removing files", () => {
  const uninstall = (setup: string, options = "--yes") =>
    onHost(`preinstall 2.0.0; ${setup}\nrun --uninstall ${options}; installed`);
  assert.match(
    uninstall(""),
    /engine rm --force docker\n.*weft-docker.socket\n.*weft down --shutdown\n.*exit 0\n$/s,
  );
  assert.match(uninstall("", ""), /^Nothing was removed.*\nexit 1\n\/usr/);
  assert.match(uninstall("FAILING='weft engine rm*'"), /^.*\nweft was not removed.*\nexit 1\n\/usr/);
  assert.match(uninstall("FAILING='weft info|systemctl start*'"), /will keep running.*exit 0\n$/s);
  assert.match(uninstall("BINARIES=dockerd DOCKER=unknown"), /^Start Docker.*\nexit 1\n\/usr/);
  for (const setup of ["BINARIES=dockerd", "DOCKER=unknown"]) assert.match(uninstall(setup), /exit 0\n$/);
  assert.doesNotMatch(uninstall("FAILING='weft info'; rmdir /run/weft"), /systemctl start|reboot|Docker/);
  assert.match(
    uninstall(`INFO='{"NodeId":"a"}'`, ""),
    /^This host is still in a cluster.*\nNothing was removed/,
  );
  assert.equal(onHost("run --uninstall"), "weft is not installed.\nexit 0\n");
});

test("install.sh prints doctor's warnings, but not its notes or passed checks", () => {
  const output = onHost(
    "FINDING='ok kernel: 6.1 ()\nnote etcd: missing ()\nwarning disk: low (prune)'; run --from 2.0.0",
  );
  assert.match(output, /weft.service\nwarning: disk: low \(prune\)\nweft 2.0.0 is ready/);
});

test("install.sh lets the firewall close ports with --close-ports, or after a yes if it can't tell", () => {
  assert.match(onHost("PORTS=3; run --from 2.0.0 --close-ports"), /exit 0\n$/);
  assert.match(onHost("PORTS=4; run --from 2.0.0 --yes"), /exit 0\n$/);
});

for (const [installer, command] of [
  ["install.sh", "MANAGER=pacman run --from 2.0.0"],
  ["the packages' script", `sh ${repositoryDir()}/packaging/debian/postinst configure 1.0.0`],
])
  test(`${installer} creates the read-only group before an upgrade restarts the daemon`, () => {
    const output = onHost(`preinstall 1.0.0; sed -i /^weft-readonly:/d /etc/group
      rm bin/systemctl; printf '#!/bin/sh\\necho $1 with $(grep -o ^weft-readonly /etc/group)\\n' > bin/systemctl
      chmod +x bin/systemctl; cp bin/systemctl bin/deb-systemd-invoke
      ${command}`);
    assert.match(output, /^try-restart with weft-readonly$/m);
  });
