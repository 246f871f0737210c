import type { Election } from './address.ts';
import type { Scene } from './sandbox/scene.ts';
import {
  allHave,
  type Baseline,
  hasNewLeader,
  leaderOf,
  logAt,
  rolesOf,
  runningNodes,
  type Tour,
  valueAt,
} from './tour.ts';

/** Speeds at which people can follow single messages, and whole elections. */
const MESSAGE_PACE = 1 / 10;
const ELECTION_PACE = 1 / 4;

const PRICE_KEY = '/tea/price';

/** The last entry of a node's log, if a majority does not have it yet. */
const uncommittedEntry = (scene: Scene, id: string) => {
  const log = logAt(scene, id);
  return log !== undefined && log.last > log.commit ? log.entries.at(-1) : undefined;
};

/** The price in a node's last entry, if a majority does not have that entry yet. */
const uncommittedPrice = (scene: Scene, id: string) => {
  const [, , set] = uncommittedEntry(scene, id) ?? [];
  return set?.key === PRICE_KEY ? set.value : undefined;
};

/** Whether every running node has committed its whole log. */
const areAllLogsCommitted = (scene: Scene) =>
  runningNodes(scene).every(({ id }) => uncommittedEntry(scene, id) === undefined);

/** The nodes on the smaller side of a cut. */
const minorityNodes = (scene: Scene) => {
  const { majority } = rolesOf(scene);
  return runningNodes(scene).filter(({ id }) => !majority.includes(id));
};

/**
 * The introductory tour, for people who have never heard of Raft. It explains every term before using it. Each chapter has its
 * own cluster.
 */
export const FIRST_TOUR: readonly Tour[] = [
  {
    stage: 2,
    size: 1,
    title: 'One computer',
    setup: [`set ${PRICE_KEY} 10`],
    intro: 'The circle is a computer, named n1. It knows the price of a cup of tea: 10.',
    steps: [
      {
        text: 'Programs ask it for the price. Now the computer fails.',
        question: {
          text: 'What do the programs get?',
          answers: ['The price, as before', 'No answer'],
          correctIndex: 1,
        },
        tables: ['changes'],
        commands: () => ['kill n1'],
        until: scene => runningNodes(scene).length === 0,
        outcome: 'The only copy of the price was on this computer. So let us keep a second copy.',
      },
    ],
  },
  {
    stage: 2,
    size: 2,
    title: 'Two copies',
    setup: [`set ${PRICE_KEY} 10`],
    intro:
      'Now two computers know the price. A new price goes to n1, which sends it to n2. When n2 answers that it has written the price down, n1 writes it down, too.',
    steps: [
      {
        text: 'The new price is 12. It reaches n2, but the way back is broken, so the answer of n2 is lost.',
        question: {
          text: 'What is the price afterwards?',
          answers: ['12 on both', '10 on both', '10 on n1, and 12 on n2'],
          correctIndex: 2,
        },
        tables: ['changes'],
        pace: MESSAGE_PACE,
        commands: () => ['cut n2 n1', `set ${PRICE_KEY} 12`],
        until: scene =>
          new Set(runningNodes(scene).map(node => valueAt(node, PRICE_KEY))).size === 2 &&
          scene.inFlight.length === 0,
        outcome:
          'The copies disagree, and neither computer can know which price is right. Copies need rules by which they agree. Raft is such a set of rules.',
      },
    ],
  },
  {
    stage: 8,
    size: 5,
    title: 'Five computers that agree',
    setup: [`set ${PRICE_KEY} 10`],
    intro:
      'These five use Raft. One of them is the leader, and wears a crown. Each keeps a log: a list of all changes of the price. So far there is only the price 10.',
    steps: [
      {
        text: 'A program sends the new price, 11, to the leader. The leader writes it into its log, and sends it to the others.',
        question: {
          text: 'When may the leader tell the program that it is done?',
          answers: [
            'When it has the price itself',
            'When three of the five have it',
            'When all five have it',
          ],
          correctIndex: 1,
        },
        tables: ['changes'],
        pace: MESSAGE_PACE,
        commands: ({ leader }) => [`@${leader} set ${PRICE_KEY} 11`],
        until: scene => allHave(scene, PRICE_KEY, '11'),
        outcome:
          'Three of five are a majority. A change that a majority has is committed: even if any two computers fail, another one still has it. If the leader waited for all five, one failed computer would stop every change.',
      },
      {
        text: 'How did the leader become the leader? In an election: it got the votes of a majority, and the others are its followers. A term is the time from one election to the next. Terms are numbered, and each circle shows the number of the present term. Now the leader fails.',
        question: {
          text: 'What do the four others do?',
          answers: ['They wait until it is back', 'They elect another leader', 'Each goes on by itself'],
          correctIndex: 1,
        },
        tables: ['truth', 'changes'],
        pace: ELECTION_PACE,
        commands: ({ leader }) => [`kill ${leader}`],
        until: (scene, since) => hasNewLeader(scene, since) && areAllLogsCommitted(scene),
        outcome:
          'Each message from the leader had filled the grey rings again. When the messages stopped, a ring ran out. Its computer began a new term, voted for itself, and asked the others for their votes. Each computer has only one vote in a term, and it takes three of the five votes to lead.',
      },
      {
        text: 'The failed computer starts again, and still has its log. Then a cable breaks: the leader and one other can no longer reach the three others. Now the leader gets the price 12.',
        question: {
          text: 'Is the price 12 committed?',
          answers: ['Yes, the leader has it', 'No, only two computers can get it'],
          correctIndex: 1,
        },
        tables: ['truth', 'changes'],
        pace: MESSAGE_PACE,
        commands: ({ leader, followers: [other, ...others], dead }) => [
          ...dead.map(id => `restart ${id}`),
          `partition ${leader},${other} | ${[...others, ...dead].join(',')}`,
          `@${leader} set ${PRICE_KEY} 12`,
        ],
        until: scene =>
          runningNodes(scene).length === 5 &&
          minorityNodes(scene).length === 2 &&
          minorityNodes(scene).every(({ id }) => uncommittedPrice(scene, id) === '12'),
        outcome:
          'Two of five are only a minority. So the change is not committed: its box is dashed, not filled. And the leader does not tell the program that it is done.',
      },
      {
        text: 'The three others hear nothing from the leader. And the old leader hears nothing from a majority, so it stops leading. Now both sides want a leader.',
        question: {
          text: 'Which side can have one?',
          answers: ['Each side its own', 'Only the side with three', 'Neither'],
          correctIndex: 1,
        },
        tables: ['truth', 'changes'],
        pace: ELECTION_PACE,
        commands: () => [],
        until: (scene, since) =>
          hasNewLeader(scene, since) &&
          scene.leaders.length === 1 &&
          minorityNodes(scene).every(({ view }) => view?.role === 'pre-candidate'),
        outcome:
          'The three elected a leader in a new term. The two ask around for votes as well, but two are not enough. The number that is needed, here three of five, is called the quorum. Only one side can ever reach it.',
      },
      {
        text: 'The new leader gets the price 15. Then somebody repairs the cable.',
        question: {
          text: 'What happens to the price 12, which only two computers have?',
          answers: [
            'All five get it, since it came first',
            'It is removed, and all five have 15',
            'Each side keeps its own price',
          ],
          correctIndex: 1,
        },
        tables: ['truth', 'changes'],
        pace: MESSAGE_PACE,
        commands: ({ leader }) => [`@${leader} set ${PRICE_KEY} 15`, 'heal'],
        until: scene => allHave(scene, PRICE_KEY, '15') && areAllLogsCommitted(scene),
        outcome:
          'The two saw that there is a leader of a newer term. They removed the price 12 from their logs, and took over the log of the new leader. That breaks no promise, because no program was told that the price 12 is done. If the cable had been repaired in time, all five could have the price 12.',
      },
    ],
  },
];

/** The unusual elections that the voting game links to. */
export const ELECTION_TOURS: Readonly<Record<Election, Tour>> = {
  'two-terms': {
    stage: 8,
    size: 5,
    title: 'Two leaders, in different terms',
    intro: 'Two leaders in one term cannot be. But for a while, two computers may believe that they lead.',
    steps: [
      {
        text: 'The leader stands still, because its computer is busy with something else.',
        question: {
          text: 'What do the others do?',
          answers: ['They elect a leader of the next term', 'They wait, since the leader is not dead'],
          correctIndex: 0,
        },
        pace: ELECTION_PACE,
        commands: ({ leader }) => [`pause ${leader}`],
        until: scene => scene.leaders.length === 2,
        outcome:
          'They cannot tell a leader that stands still from a dead one, so they elected another. There are two crowns now, and their terms differ.',
      },
      {
        text: 'The old leader goes on, and still believes that it leads.',
        question: {
          text: 'Can it commit a change?',
          answers: ['Yes, it is a leader', 'No, a majority has a newer term already'],
          correctIndex: 1,
        },
        pace: MESSAGE_PACE,
        commands: ({ paused }) => paused.map(id => `resume ${id}`),
        until: scene =>
          scene.leaders.length === 1 &&
          runningNodes(scene).every(
            ({ process, view }) => process === 'running' && view?.leader === leaderOf(scene)?.id,
          ),
        outcome:
          'A message from the others told it of the newer term. It stopped leading before it could commit anything, and follows the new leader.',
      },
    ],
  },
  'split-vote': {
    stage: 8,
    size: 5,
    skipsPreVote: true,
    title: 'A split vote',
    intro: 'It can happen that nobody wins an election.',
    steps: [
      {
        text: 'Today the computers are far away from each other, so messages take long. Now the leader fails, and several others ask for votes before they hear of each other.',
        question: {
          text: 'For whom does each of them vote?',
          answers: ['For the one that asked first', 'For itself'],
          correctIndex: 1,
        },
        pace: ELECTION_PACE,
        commands: ({ leader, followers }) => [...followers.map(id => `delay ${id} 250ms`), `kill ${leader}`],
        until: hasSplitVote,
        outcome:
          'Each of them had given its only vote to itself before the others asked. The votes were split, and nobody can get three. So this term has no leader.',
      },
      {
        text: 'Now messages are quick again. Each computer waits for a time that it draws at random, and then asks again in a new term.',
        question: {
          text: 'Why at random?',
          answers: ['So that one of them asks before the others', 'So that each leads once'],
          correctIndex: 0,
        },
        pace: ELECTION_PACE,
        commands: ({ majority }) => majority.map(id => `delay ${id} 0`),
        until: scene => leaderOf(scene) !== undefined && scene.delays.size === 0,
        outcome:
          'The votes can split again, but sooner or later one computer is far enough ahead of the others. This one got at least three votes, with its own, and leads a new term.',
      },
    ],
  },
};

/** Whether a new term has so many candidates that none can win. */
function hasSplitVote(scene: Scene, { term }: Baseline): boolean {
  const nodes = runningNodes(scene);
  const latestTerm = Math.max(...nodes.map(({ view }) => view?.term ?? 0));
  if (latestTerm <= term) return false;
  const votes = nodes.map(({ view }) => (view?.term === latestTerm ? view.votedFor : null));
  const canWin = (id: string) =>
    votes.filter(vote => vote === id || vote === null).length > scene.nodes.size / 2;
  return !nodes.some(({ id }) => canWin(id)) && scene.leaders.length === 0;
}
