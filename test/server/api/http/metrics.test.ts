import { expect } from 'chai';
import { Metrics } from '../../../../server/api/http/metrics.ts';
import { LineServer } from '../../../../server/api/lines/server.ts';
import { withoutRaft } from '../../../../server/net/raft-service.ts';
import type { Service } from '../../../../server/ports/requests.ts';
import { systemPlatform } from '../../../../src/ports/platform.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { startNode } from '../../../shared/nodes.ts';

describe('the metrics of a node', () => {
  it('concurrent scrapes share one result, and a later one is new', async () => {
    const node = await startNode(0);
    const status = await LineClient.request(node.address, 'status').finally(() => node.close());
    let rev = 0;
    const service: Service = {
      stage: 0,
      execute: (_, responder) => responder.reply({ ...status, ok: true, rev: ++rev }),
    };
    const server = new LineServer(withoutRaft(service), { platform: systemPlatform });
    const metrics = new Metrics(systemPlatform.clock, 'n1');
    const scrape = async () => /^raftline_revision (\d+)$/m.exec(await metrics.render(server))?.[1];
    try {
      expect([...(await Promise.all([scrape(), scrape()])), await scrape()]).to.eql(['1', '1', '2']);
    } finally {
      metrics.close();
      await server.close();
    }
  });
});
