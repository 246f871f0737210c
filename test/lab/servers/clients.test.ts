import { CLUSTER_STAGES } from '../../../lab/servers/programs.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { conditions } from '../../shared/conformance/conditions.ts';
import { keys } from '../../shared/conformance/keys.ts';
import { lists } from '../../shared/conformance/lists.ts';
import { strings } from '../../shared/conformance/text.ts';
import { kvConformance } from '../../shared/kv-conformance.ts';
import { long, sample } from '../../shared/long.ts';
import { expectToServeClients, SmallServers } from '../../shared/small-servers.ts';

/** From this stage on, a busy machine can cost a leader its majority, and a write without a session then fails. */
const FIRST_STAGE_WITH_TIMEOUTS = 5;

for (const stage of sample(CLUSTER_STAGES, 3)) {
  long.describe(`the clients of the small server of stage ${stage}`, () => {
    const start = SmallServers.forEachTest(stage);
    const size = stage < FIRST_STAGE_WITH_TIMEOUTS ? 2 : 1;

    it(`the client library and the CLI work through ${size === 1 ? 'the only node' : 'a follower'}`, async () =>
      expectToServeClients(await start(size), `n${size}`));
  });
}

long.describe('the small server of stage 8 follows the protocol', () => {
  kvConformance(
    async () => {
      const cluster = await SmallServers.create(8, 1);
      await cluster.leader();
      return { address: cluster.addressOf('n1'), close: () => cluster.close() };
    },
    address => LineClient.connect(address),
    [keys, conditions, lists, strings],
  );
});
