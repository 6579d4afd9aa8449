// Serves a plugin with no methods on an inherited socket.
import { servePlugin } from "../../../src/engines/docker/plugin-server.ts";

await servePlugin("/not/there/weft.sock", {});
