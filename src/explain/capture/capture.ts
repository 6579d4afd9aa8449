import type { CaptureQuery } from "../../api/index.ts";
import type { Controller, Sandbox } from "../../cnm/index.ts";
import { addressToBytes, type Clock, parseAddress, resolverAddress } from "../../core/index.ts";
import { type CapturedPacket, PacketCapture } from "../../kernel/index.ts";
import { dropsBlock, fileHeader, packetBlock } from "./pcapng.ts";

/** The daemon reads so many packets or bytes in one turn, and then lets its other work go on. */
const turn = { packets: 500, bytes: 2 * 1024 * 1024 } as const;
/** The pause while no packet waits, in ms. */
const idleMs = 20;
const dnsPort = 53;
const resolver = addressToBytes(parseAddress(resolverAddress));

/** Yields a pcapng file with the packets of a sandbox, until `signal` fires or the sandbox ends. Throws KernelError. */
export async function* capture(
  { controller, clock }: { readonly controller: Controller; readonly clock: Clock },
  sandbox: Sandbox,
  { port, signal }: CaptureQuery,
): AsyncIterable<Uint8Array> {
  const resolverPort = sandbox.info().dnsPort;
  const socket = new PacketCapture(
    sandbox.key,
    port === undefined ? [] : port === dnsPort ? [port, resolverPort] : [port],
  );
  try {
    yield fileHeader(sandbox.containerId);
    for (let drops = 0; !signal.aborted; ) {
      const hasEnded = !controller.sandboxes().some(({ id }) => id === sandbox.id);
      const blocks = readTurn(socket, resolverPort);
      const newDrops = socket.drops();
      drops += newDrops;
      if (newDrops > 0) blocks.push(dropsBlock(1000 * clock.now(), drops));
      if (blocks.length > 0) yield Buffer.concat(blocks);
      else if (hasEnded) return;
      await clock.sleep(blocks.length > 0 ? 1 : idleMs);
    }
  } finally {
    await socket.close();
  }
}

function readTurn(socket: PacketCapture, resolverPort: number): Buffer[] {
  const blocks: Buffer[] = [];
  for (let [packets, bytes] = [0, 0]; packets < turn.packets && bytes < turn.bytes; packets++) {
    const packet = socket.next();
    if (packet === undefined) break;
    bytes += packet.data.length;
    if (!isLoopbackCopy(packet)) blocks.push(packetBlock(withDnsPort(packet, resolverPort)));
  }
  return blocks;
}

/** A packet on `lo` is seen when it leaves and when it arrives. These numbers are ARPHRD_LOOPBACK and PACKET_OUTGOING. */
function isLoopbackCopy({ from }: CapturedPacket): boolean {
  return from.readUInt16LE(8) === 772 && from.readUInt8(10) === 4;
}

/** weft leads a query to its resolver's own port. With the port that the program has used, tcpdump decodes it. */
function withDnsPort(packet: CapturedPacket, resolverPort: number): CapturedPacket {
  const { data } = packet;
  const isQuery =
    data[0] === 0x45 &&
    data.length >= 24 &&
    data.subarray(16, 20).equals(resolver) &&
    data.readUInt16BE(22) === resolverPort;
  if (isQuery) data.writeUInt16BE(dnsPort, 22);
  return packet;
}
