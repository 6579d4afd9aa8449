// Import this module dynamically, so that age-encryption is bundled separately and only loaded when needed.
export { Decrypter, Encrypter } from "age-encryption";
