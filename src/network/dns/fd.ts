import { closeSync, fstatSync } from "node:fs";

/** A file descriptor and its inode. Numbers get reused, so the fd alone can't identify a socket. */
export interface OwnedFd {
  readonly fd: number;
  readonly inode: bigint;
}

/** Records the inode of `fd`. Throws EBADF if the descriptor is not open. */
export function ownFd(fd: number): OwnedFd {
  return { fd, inode: fstatSync(fd, { bigint: true }).ino };
}

/**
 * Closes the descriptor if it still refers to the same inode. When socket setup fails, Node closes the
 * descriptor only in some cases and doesn't report which.
 */
export function closeIfStillOwned({ fd, inode }: OwnedFd): void {
  try {
    if (ownFd(fd).inode === inode) closeSync(fd);
  } catch {
    // already closed
  }
}

/** Closes an unused descriptor, ignoring errors if it is already closed. */
export function discardFd(fd: number): void {
  try {
    closeSync(fd);
  } catch {
    // not open
  }
}
