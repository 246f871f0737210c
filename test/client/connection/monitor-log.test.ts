import { expect } from 'chai';
import { ConnectionMonitor } from '../../../client/connection/monitor.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import { withEnvironment } from '../outcome.ts';

describe('the debug log of the connection monitor', () => {
  const monitorWith = (DEBUG: string) =>
    withEnvironment({ DEBUG }, () => new ConnectionMonitor({ date: () => 0 } as Clock));

  it('DEBUG enables it by name or wildcard, unless a pattern excludes it', () => {
    const enabling = ['raftline:client', 'other, raft*', '*,-other', '*,xraftline*'];
    const patterns = [...enabling, '', 'raftline', 'raftline.client', '*,-raftline*'];
    expect(patterns.filter(pattern => monitorWith(pattern).isDebugEnabled)).to.deep.equal(enabling);
  });

  it('it has a line for each event, without what a server has sent', () => {
    const monitor = monitorWith('*');
    const lines: string[] = [];
    const { write } = process.stderr;
    process.stderr.write = line =>
      lines.push(
        String(line)
          .replace(/^\S+ raftline:client /, '')
          .trim(),
      ) > 0;
    try {
      monitor.reportDial('a');
      monitor.reportConnected('a');
      monitor.reportConnected('a');
      monitor.reportRetry('get', 'why', 1.5);
      monitor.reportRetry('get', 'why');
      monitor.reportDisconnected('a', { summary: 'sent', detail: 'secret' });
    } finally {
      process.stderr.write = write;
    }
    expect(lines).to.deep.equal([
      'connecting to a',
      'connected to a',
      'retrying get in 2 ms: why',
      'retrying get: why',
      'disconnected from a: it sent',
    ]);
  });
});
