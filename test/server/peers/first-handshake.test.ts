import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { LineServer } from '../../../server/api/lines/server.ts';
import { NO_SECURITY } from '../../../server/net/security.ts';
import { RaftNode } from '../../../server/node/raft-node.ts';
import { raftCodec } from '../../../server/peers/codec.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { FaultyDisk } from '../disk/faulty-disk.ts';
import { TempJournals } from '../disk/journal-helpers.ts';

describe(
  'stage 8: the first handshake between two nodes',
  simulated(() => {
    const journals = new TempJournals();
    let node: RaftNode;
    let disk: FaultyDisk;
    let path: string;

    beforeEach(async () => {
      disk = new FaultyDisk();
      path = journals.directory();
      const journal = await journals.open(path, { files: disk });
      node = new RaftNode(
        {
          id: 'n1',
          stage: {
            number: 8,
            makeCore: (initialState, timing, random) => new Raft(initialState, timing, random),
          },
          journal: journal.opened,
          dial: () => ({
            isUp: false,
            send: () => false,
            redial: () => {},
            reset: () => {},
            close: () => {},
          }),
          codec: raftCodec,
          queryStatus: () => {},
          platform: currentPlatform(),
          clock: currentPlatform().clock,
          random: () => 0.5,
          server: () =>
            ({
              connections: 0,
              uptime: 0,
              security: NO_SECURITY,
              notices: NO_SECURITY.notices,
            }) as LineServer,
        },
        '127.0.0.1:7001',
      );
    });
    afterEach(async () => {
      node.stopWaiting();
      node.stop();
      await journals.clean();
    });

    /** n1 bootstraps a cluster with n2. */
    const bootstrap = () =>
      node.startCluster([
        { id: 'n1', address: '127.0.0.1:7001' },
        { id: 'n2', address: '127.0.0.1:7002' },
      ]);
    const sendHandshake = (cluster: string, extraFields: object = {}) => {
      const hello = {
        op: 'peer',
        protocol: 1,
        incarnation: 'first',
        cluster,
        from: 'n2',
        to: 'n1',
        instance: 'two',
        member: 0,
      };
      return node.accept({ ...hello, ...extraFields }, { destroy: () => {} }).outcome;
    };
    const isPeerIdPersisted = () => readFileSync(join(path, 'node.json'), 'utf8').includes('"two"');
    const injectFault = {
      'the disk is full': () => {
        disk.freeBytes = 10;
      },
      'no file descriptor is free': () => {
        disk.maxOpenFiles = disk.descriptors;
      },
    };
    const freeDisk = () => {
      disk.freeBytes = Number.POSITIVE_INFINITY;
      disk.maxOpenFiles = Number.POSITIVE_INFINITY;
    };

    for (const [description, code] of [
      ['the disk is full', 'NO_SPACE'],
      ['no file descriptor is free', 'BUSY'],
    ] as const) {
      slow.it(
        `a handshake is rejected temporarily when ${description}, and accepted once the peer’s id is persisted`,
        () => {
          bootstrap();
          const cluster = node.status.cluster ?? '';
          injectFault[description]();
          for (let attempts = 0; attempts < 2; attempts += 1) {
            const rejected = sendHandshake(cluster);
            expect(rejected.ok ? undefined : rejected.error).to.include({
              code,
              retry: true,
              definite: true,
            });
          }
          expect(isPeerIdPersisted()).to.equal(false);
          freeDisk();
          expect(sendHandshake(cluster)).to.include({ ok: true });
          expect(isPeerIdPersisted()).to.equal(true);
        },
      );

      it(`a node that is added to a cluster when ${description} becomes a member at the next handshake`, () => {
        node.start({ address: '127.0.0.1:7001' }, undefined);
        const { instance } = node.status;
        injectFault[description]();
        const rejected = sendHandshake('c', { expects: instance, address: '127.0.0.1:7002' });
        expect(rejected.ok ? undefined : rejected.error).to.include({ code, retry: true });
        expect(node.replica).to.equal(undefined);
        freeDisk();
        expect(sendHandshake('c', { expects: instance, address: '127.0.0.1:7002' })).to.include({ ok: true });
      });
    }

    slow.it('status reports a full disk until space is freed', async () => {
      node.startCluster([{ id: 'n1', address: '127.0.0.1:7001' }]);
      expect(node.status.notices).to.deep.equal([]);
      disk.freeBytes = 0; // makes the node's upcoming write of its own vote fail
      await eventually('status reports the full disk', () =>
        /^n1 accepts no writes, since its disk is full/.test(notice()),
      );
      freeDisk();
      await eventually('the notice is cleared', () => notice() === '');
    });
    const notice = () => node.status.notices[0]?.message ?? '';

    it('a disk error during a handshake is fatal', () => {
      bootstrap();
      disk.failures.set('open node.json.tmp', 'EIO');
      expect(() => sendHandshake(node.status.cluster ?? '')).to.throw('EIO');
    });
  }),
);
