import { readFileSync } from 'node:fs';
import { connect } from 'node:http2';
import { join } from 'node:path';
import { expect } from 'chai';
import { PACKAGE } from '../../../../src/wire/version.ts';
import { slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';
import { recordAnswers } from './raw-calls.ts';

/** The output of `recordAnswers` for `raftline serve --stage 0 --grpc-listen …` of 0.9.0, which used grpc-js. */
const RECORDED = join(PACKAGE.directory, 'test/server/api/grpc/answers-0.9.0.txt');

describe('the native gRPC API on the wire', () => {
  slow.it('valid and invalid calls get the headers, messages and trailers that 0.9.0 sent', async () => {
    const node = await startNode(0, { grpcListen: ANY_PORT });
    const session = connect(`http://${node.grpcAddress}`);
    try {
      expect(await recordAnswers(session)).to.equal(readFileSync(RECORDED, 'utf8'));
    } finally {
      session.destroy();
      await node.close();
    }
  });
});
