export { debianKernel } from "./debian-kernel.ts";
export { runInGuest } from "./guest.ts";
