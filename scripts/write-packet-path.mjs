// Writes docs/internals/packet-path.md from what a host of its own shows, or with --check tells whether it is up to
// date. Needs root, nft and conntrack; touches nothing of the machine's own network.
import { packetPathPage } from "../dist/test/packet-path/page.js";
import { writeLivePage } from "./live-page.mjs";

writeLivePage("packet-path", await packetPathPage());
