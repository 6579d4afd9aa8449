import { chmodSync, writeFileSync } from "node:fs";
import path from "node:path";
import { WeftClient } from "../../../../src/api/client/index.ts";
import { type HttpOptions, serveHttp } from "../../../../src/api/index.ts";
import { readOnlySocketOf } from "../../../../src/core/index.ts";
import { peerUid } from "../../../../src/linux/kernel/index.ts";
import { type AllOperations, fakeService } from "../../fake-service.ts";
import { type LogLine, logTo, withDir } from "../../http-fixture.ts";

export const groupIds = { full: 4711, readOnly: 4712 } as const;

interface BothSockets {
  readonly fullSocket: string;
  readonly readOnlySocket: string;
  /** Connects to the read-only socket. */
  readonly client: WeftClient;
  readonly calls: ReturnType<typeof fakeService>["calls"];
  readonly log: readonly LogLine[];
}

/** Serves fake operations on both sockets, which belong to the groups in {@link groupIds}. */
export function withBothSockets(
  overrides: Partial<AllOperations>,
  test: (sockets: BothSockets) => Promise<void>,
  options: Partial<HttpOptions> = {},
): Promise<void> {
  return withDir(async (dir) => {
    chmodSync(dir, 0o755);
    const [fullSocket, groupFile] = [path.join(dir, "weft.sock"), path.join(dir, "group")];
    const readOnlySocket = readOnlySocketOf(fullSocket);
    writeFileSync(groupFile, `weft:x:${groupIds.full}:\nreaders:x:${groupIds.readOnly}:\n`);
    const { service, calls } = fakeService(overrides);
    const log: LogLine[] = [];
    const readOnly = { socketPath: readOnlySocket, group: "readers" };
    const server = await serveHttp(service, {
      socketPath: fullSocket,
      readOnly,
      groupFile,
      log: logTo(log),
      peerUid,
      ...options,
    });
    try {
      await test({
        fullSocket,
        readOnlySocket,
        client: new WeftClient({ socketPath: readOnlySocket }),
        calls,
        log,
      });
    } finally {
      await server.close(0);
    }
  });
}
