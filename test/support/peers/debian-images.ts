// Minimal stand-ins for the Docker Hub images that the examples use, built from Debian packages.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, readdirSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type CraftedImage, imageOf, type TarEntry } from "../../containers/images/crafted-image.ts";
import { repositoryDir } from "../fixture-file.ts";
import { condaDir } from "./conda.ts";
import { debianArchives } from "./debian-suite.ts";

const basePackages = ["dash", "coreutils", "libssl3"];
const users: readonly TarEntry[] = [
  {
    name: "etc/passwd",
    content: "root:x:0:0::/root:/bin/sh\npostgres:x:999:999::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n",
  },
  { name: "etc/group", content: "root:x:0:\npostgres:x:999:\nnogroup:x:65534:\n" },
  { name: "tmp/", mode: 0o1777 },
  { name: "run/" },
  { name: "var/run", symlink: "/run" },
];

/** Builds a layer from packages and their dependencies, skipping the packages in `except`. */
function layerOf(packages: readonly string[], except: readonly string[] = []): Buffer {
  const archives = debianArchives(...packages);
  using root = mkdtempDisposableSync(join(tmpdir(), "weft-layer-"));
  for (const name of readdirSync(archives).filter((one) => !except.includes(one)))
    execFileSync("tar", [
      "-C",
      root.path,
      "-xf",
      join(archives, name),
      "--exclude=./usr/share/doc",
      "--exclude=./usr/share/locale",
    ]);
  mkdirSync(join(root.path, "var/lib"), { recursive: true });
  const reproducible = ["--sort=name", "--mtime=@0"];
  return execFileSync("tar", ["-C", root.path, "--mode=go+rX", ...reproducible, "-c", "."], {
    maxBuffer: 2 ** 30,
  });
}

let base: Buffer | undefined;

/** Builds an image from Debian packages on top of a shared base layer. */
export function debianImage(
  packages: readonly string[],
  files: readonly TarEntry[],
  config: object,
): CraftedImage {
  base ??= layerOf(basePackages);
  const own = packages.length === 0 ? [] : [layerOf(packages, readdirSync(debianArchives(...basePackages)))];
  return imageOf([base, ...own, [...users, ...files]], config);
}

/** Builds an nginx that answers every request with `body`. `config` overrides fields of the image's config. */
export const nginxImage = ({ port = 80, body = "$hostname", config = {} } = {}) =>
  debianImage(
    ["nginx"],
    [
      {
        name: "etc/nginx/nginx.conf",
        content: `pid /run/nginx.pid; events {} http { server { listen ${port}; return 200 ${body}; } }`,
      },
      ...["var/lib/nginx/", "var/log/nginx/"].map((name) => ({ name })),
    ],
    { Cmd: ["nginx", "-g", "daemon off;"], StopSignal: "SIGQUIT", ...config },
  );

export const redisImage = () =>
  debianImage(["redis-server"], [{ name: "data/" }], {
    Cmd: ["redis-server", "--protected-mode", "no"],
    WorkingDir: "/data",
    Volumes: { "/data": {} },
  });

export const etcdImage = () => debianImage(["etcd-server", "etcd-client"], [], { Cmd: ["etcd"] });

const startPostgres = `#!/bin/sh -e
[ "$1" = postgres ] || exec "$@"
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  [ -z "$POSTGRES_PASSWORD" ] || echo "$POSTGRES_PASSWORD" > "\${POSTGRES_PASSWORD_FILE:=/tmp/password}"
  initdb --no-sync --pwfile "$POSTGRES_PASSWORD_FILE" --auth-local trust --auth-host scram-sha-256
  echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
fi
exec postgres -c 'listen_addresses=*'
`;

export const postgresImage = () =>
  debianImage(
    ["postgresql-15"],
    [
      { name: "usr/bin/docker-entrypoint.sh", content: startPostgres },
      { name: "var/lib/postgresql/data/", owner: 999, mode: 0o700 },
      { name: "run/postgresql/", owner: 999 },
    ],
    {
      User: "postgres",
      Env: ["PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin", "PGDATA=/var/lib/postgresql/data"],
      Entrypoint: ["docker-entrypoint.sh"],
      Cmd: ["postgres"],
      StopSignal: "SIGINT",
      Volumes: { "/var/lib/postgresql/data": {} },
    },
  );

/** Builds the equivalent of the Dockerfile in examples/backup/backup. */
export const backupImage = () =>
  debianImage(
    ["postgresql-client-15"],
    [
      { name: "usr/bin/restic", content: readFileSync(join(condaDir("restic=0.18"), "bin/restic")) },
      { name: "backup.sh", content: readFileSync(join(repositoryDir(), "examples/backup/backup/backup.sh")) },
    ],
    {
      Env: ["PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin"],
      Entrypoint: ["sh", "/backup.sh"],
      Cmd: ["backup"],
    },
  );

export const pythonImage = () => debianImage(["python3", "python3-psycopg2", "python3-redis"], [], {});

/** Builds the equivalent of the Dockerfile in examples/shop/app. */
export const shopImage = (version: number) =>
  debianImage(
    ["python3", "python3-psycopg2", "python3-redis"],
    [{ name: "app/app.py", content: readFileSync(join(repositoryDir(), "examples/shop/app/app.py")) }],
    {
      User: "nobody",
      Env: [`VERSION=${version}`],
      Cmd: ["python3", "/app/app.py"],
      Healthcheck: {
        Test: ["CMD", "python3", "-c", "import socket; socket.create_connection(('localhost', 8000))"],
        Interval: 10e9,
        StartPeriod: 300e9,
      },
    },
  );

export const traefikImage = () =>
  debianImage(
    [],
    [{ name: "usr/bin/traefik", content: readFileSync(join(condaDir("traefik=3.7"), "bin/traefik")) }],
    {
      Entrypoint: ["traefik"],
    },
  );
