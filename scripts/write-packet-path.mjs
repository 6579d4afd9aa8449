// Generates docs/internals/packet-path.md from a live throwaway host. --check verifies it instead. Requires
// root, nft and conntrack. Doesn't touch the machine's real network.
import { packetPathPage } from "../test/docs/packet-path/page.ts";
import { writeOrCheck } from "./generated-file.mjs";

writeOrCheck("packet-path", "docs/internals/packet-path.md", await packetPathPage());
