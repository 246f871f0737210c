import { get } from 'node:http';
import { expect } from 'chai';
import split2 from 'split2';
import { LiveLab } from '../../../lab/web/live.ts';
import type { Scene } from '../../../lab/web/sandbox/scene.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { RunningLab } from './lab-terminal.ts';

long.describe('the page of a lab with small servers', () => {
  const startLab = RunningLab.forEachTest();

  /** Feeds the lab's events to the page's model, until the lab ends. */
  function openScene({ output }: RunningLab, stage: number): Scene {
    const [, origin, query] = /in a browser: (\S+)\/(\?\S+)/.exec(output) ?? [];
    const page = new LiveLab(stage, { execute: async () => '' });
    get(`${origin}/live${query}`, response => {
      response.on('error', () => {}); // the lab breaks the connection when it ends
      response.pipe(split2()).on('data', (line: string) => {
        if (line !== '') page.handleEvent(JSON.parse(line.slice('data: '.length)));
      });
    });
    return page.scene;
  }

  const viewsOf = ({ nodes }: Scene) => [...nodes.values()].map(({ view }) => view);

  it('it shows the votes, logs and keys of stage 6, and its messages in slow motion', async () => {
    const lab = await startLab(['6', '--nodes', '2']);
    const scene = openScene(lab, 6);
    await eventually('a write succeeds', async () => (await lab.type('set /a 1')).includes('"ok":true'));
    await eventually(
      'both nodes show the key',
      () => viewsOf(scene).filter(view => view?.keys.length).length === 2,
    );
    for (const view of viewsOf(scene)) {
      expect(view).to.deep.include({ keys: [['/a', '1']], voters: ['n1', 'n2'] });
      expect(view?.log?.entries.map(([, text]) => text)).to.include.members(['no-op', 'set /a 1']);
    }
    await eventually('both nodes show their vote for the leader', () =>
      viewsOf(scene).every(view => view?.leader && view.votedFor === view.leader),
    );
    await eventually("the leader shows its follower's indexes", () =>
      viewsOf(scene).some(view =>
        view?.progress?.some(
          ({ matchIndex, nextIndex }) => matchIndex === view.log?.last && nextIndex === matchIndex + 1,
        ),
      ),
    );
    await lab.type('speed 1/2');
    await eventually('a heartbeat is shown', () => scene.inFlight.some(({ type }) => type === 'heartbeat'));
  });

  it('it shows when the commands ran that were typed before it was opened', async () => {
    const lab = await startLab(['0']);
    await lab.type('restart n1');
    const { events } = openScene(lab, 0);
    await eventually('the command is shown', () => events.length > 0);
    expect(events[0]).to.include({ text: 'restart n1' }).and.not.include({ at: 0 });
  });

  it('it shows an election that was over before it was opened', async () => {
    const lab = await startLab(['6', '--nodes', '3']);
    const earlier = openScene(lab, 6);
    await eventually(
      'all nodes know their leader',
      () => viewsOf(earlier).filter(view => view?.leader).length === 3,
    );
    const term = Math.max(...viewsOf(earlier).map(view => view?.term ?? 0));
    await lab.type('kill leader');
    const findElection = ({ events }: Scene) =>
      events.find(({ kind, election = 0 }) => kind === 'leader' && election > term)?.text;
    await eventually('a node is elected', () => findElection(earlier) !== undefined);
    const later = openScene(lab, 6);
    await eventually('the page has events', () => later.events.length > 0);
    expect(findElection(later)).to.equal(findElection(earlier));
  });

  it('it shows the gRPC messages of stage 3', async () => {
    const lab = await startLab(['3', '--nodes', '2']);
    const scene = openScene(lab, 3);
    await eventually('both nodes are shown', () => viewsOf(scene).filter(Boolean).length === 2);
    await lab.type('speed 1/2');
    // The value is longer than an HTTP/2 frame.
    await lab.type(`set /a ${'x'.repeat(40_000)}`);
    await eventually('two messages are shown', () => scene.inFlight.length >= 2);
    expect(scene.inFlight.map(({ from, type }) => `${from} ${type}`)).to.have.members([
      'n1 replicate',
      'n2 replicated',
    ]);
  });
});
