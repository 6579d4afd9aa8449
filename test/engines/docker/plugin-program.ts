// A plugin without methods, on the socket that it inherits.
import { servePlugin } from "../../../src/engines/docker/plugin-server.ts";

await servePlugin("/not/there/weft.sock", {});
