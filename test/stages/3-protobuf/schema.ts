import { join } from 'node:path';
import protobuf from 'protobufjs';

export const SCHEMA = protobuf.loadSync(join(import.meta.dirname, '../../../stages/3-protobuf/peers.proto'));
