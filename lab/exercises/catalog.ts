import { CHAPTER_EXERCISES } from './catalog/chapters.ts';
import { ELECTION_EXERCISES } from './catalog/election.ts';
import { MEMBER_EXERCISES } from './catalog/members.ts';
import { REPLICATION_EXERCISES } from './catalog/replication.ts';
import { STORE_EXERCISES } from './catalog/store.ts';
import { type Exercise, stageOf } from './exercise.ts';

/** All exercises, in the order of the course. */
export const EXERCISES: readonly Exercise[] = [
  ...STORE_EXERCISES,
  ...REPLICATION_EXERCISES,
  ...ELECTION_EXERCISES,
  ...MEMBER_EXERCISES,
  ...CHAPTER_EXERCISES,
].toSorted((a, b) => stageOf(a) - stageOf(b));
