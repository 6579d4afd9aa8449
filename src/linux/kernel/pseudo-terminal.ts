import type { TerminalSize } from "../../core/index.ts";
import * as sys from "./syscalls.ts";

/** Buffer size and c_iflag/c_lflag offsets for struct termios (include/uapi/asm-generic/termbits.h). */
const termios = { bytes: 64, inputFlagsAt: 0, localFlagsAt: 12 } as const;

/**
 * Opens a pseudoterminal (pty(7)) with input processing and echo disabled. The master is non-blocking. The
 * caller must close both descriptors. Throws KernelError.
 */
export function openPseudoTerminal(size: TerminalSize): { readonly master: number; readonly slave: number } {
  const master = sys.open("/dev/ptmx", sys.O_RDWR | sys.O_NOCTTY | sys.O_NONBLOCK);
  try {
    const settings = Buffer.alloc(termios.bytes);
    sys.terminalIoctl(master, "TCGETS", settings);
    for (const at of [termios.inputFlagsAt, termios.localFlagsAt]) settings.writeUInt32LE(0, at);
    sys.terminalIoctl(master, "TCSETS", settings);
    setTerminalSize(master, size);
    sys.terminalIoctl(master, "TIOCSPTLCK", Buffer.alloc(4)); // 0 unlocks the slave
    const number = Buffer.alloc(4);
    sys.terminalIoctl(master, "TIOCGPTN", number);
    return { master, slave: sys.open(`/dev/pts/${number.readUInt32LE()}`, sys.O_RDWR | sys.O_NOCTTY) };
  } catch (error) {
    sys.close(master);
    throw error;
  }
}

/** Sets a terminal's window size. Throws KernelError. */
export function setTerminalSize(fd: number, { columns, rows }: TerminalSize): void {
  const winsize = Buffer.alloc(8);
  winsize.writeUInt16LE(rows, 0);
  winsize.writeUInt16LE(columns, 2);
  sys.terminalIoctl(fd, "TIOCSWINSZ", winsize);
}
