import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { basename, join } from "node:path";
import { z } from "zod";

const pins = z
  .object({ official: z.string() })
  .parse(JSON.parse(readFileSync("packaging/node.json", "utf8")));
const name = `node-v${pins.official}-linux-${process.arch}`;
export const nodeArchive = `${name}.tar.gz`;

/** File contents by name. */
export type NodeRelease = Readonly<Record<string, Buffer | undefined>>;

/** Packs `binary` like an official Node release and signs it with a new key. Creates `dir` to work in. */
export function signedRelease(dir: string, binary: string): NodeRelease {
  const script = `mkdir -p ${name}/bin files; cp '${binary}' ${name}/bin/node; echo MIT > ${name}/LICENSE
    tar -I 'gzip -1' -cf files/${nodeArchive} ${name}
    export GNUPGHOME="$PWD"; trap 'gpgconf --kill all' EXIT
    cd files
    sha256sum ${nodeArchive} > SHASUMS256.txt
    gpg --batch --passphrase '' --quick-generate-key releaser@example.org ed25519
    gpg --batch --detach-sign SHASUMS256.txt
    cp ../pubring.kbx .`;
  mkdirSync(dir, { mode: 0o700 });
  execFileSync("sh", ["-ec", script], { cwd: dir, stdio: "pipe" });
  const files = join(dir, "files");
  return Object.fromEntries(readdirSync(files).map((file) => [file, readFileSync(join(files, file))]));
}

/** Serves `release` over HTTP, and passes `work` the environment variables that point the build at it. */
export async function withNodeMirror<T>(
  release: NodeRelease,
  work: (env: Readonly<Record<string, string>>) => Promise<T>,
): Promise<T> {
  const server = createServer(({ url = "" }, response) => {
    const content = release[basename(url)];
    response.writeHead(content === undefined ? 404 : 200, { connection: "close" }).end(content);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${z.object({ port: z.number() }).parse(server.address()).port}`;
  try {
    return await work({ NODEJS_ORG_MIRROR: url, WEFT_NODE_KEYRING_URL: `${url}/pubring.kbx` });
  } finally {
    server.close();
  }
}
