import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { archiveOf } from "../containers/images/crafted-image.ts";
import { installDocker, removeDocker, shell } from "../e2e/cluster/engines.ts";
import { clusterTests } from "../e2e/cluster/test-cluster.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { dockerCompose } from "../support/peers/conda.ts";
import { nginxImage } from "../support/peers/debian-images.ts";
import { parseCommands, patternOf } from "./console-blocks.ts";

const readme = readFileSync(join(repositoryDir(), "README.md"), "utf8");

clusterTests({ joined: false })(
  "the README quick start works with Docker Compose",
  async ({ lab, nodes }) => {
    const [host1, host2] = nodes;
    await Promise.all([host1, host2].map((host) => installDocker(lab, host)));
    // The lab cannot reach Docker Hub, so the images are built from Debian's packages.
    const dir = `/proc/${host1.pid}/root/var/lib`;
    writeFileSync(join(dir, "nginx.tar"), archiveOf(nginxImage()));
    writeFileSync(join(dir, "compose.yaml"), /```yaml\n(.*?)```/s.exec(readme)?.[1] ?? "");
    await shell(
      lab,
      host1,
      `set -e; cd /var/lib
    skopeo --tmpdir . copy --quiet oci-archive:nginx.tar docker-archive:docker.tar:nginx:latest
    docker load --input docker.tar
    mkdir -p /usr/local/lib/docker/cli-plugins
    ln -s '${dockerCompose()}' /usr/local/lib/docker/cli-plugins/`,
    );
    await shell(lab, host2, "docker tag box busybox");

    let transcript = "";
    for (const { where, command, printed } of parseCommands(readme)) {
      const line = command.replace("WEFT-1-…", /WEFT-1-\S+/.exec(transcript)?.[0] ?? "");
      const output = await shell(lab, where === "host1" ? host1 : host2, `cd /var/lib; ${line} 2>&1`);
      assert.match(
        output && `${output}\n`,
        patternOf(printed.map((text) => text.trim())),
        `${command}\n${output}`,
      );
      transcript += `${output}\n`;
    }
    assert.match(transcript, /Server: nginx/);
    for (const host of [host1, host2]) await removeDocker(lab, host);
  },
);
