import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';

export const SCHEMA = protobuf.loadSync(
  fileURLToPath(new URL('../../../stages/3-protobuf/peers.proto', import.meta.url)),
);
