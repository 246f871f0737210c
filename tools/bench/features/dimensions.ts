import type { Fixture } from './fixture.ts';
import type { Interface, Row } from './row.ts';

type Dimension = Pick<Row, 'grows' | 'usualSize'>;

export const input = (usualSize: number): Dimension => ({ grows: 'input', usualSize });
export const unrelated = (usualSize: number): Dimension => ({ grows: 'unrelated', usualSize });

/** One row for each dimension of a feature. While one grows, the others keep their usual sizes. */
export function rowsOf<Name extends string>(
  via: Interface,
  feature: string,
  dimensions: Record<Name, Dimension>,
  setUp: (fixture: Fixture, sizes: Record<Name, number>) => ReturnType<Row['setUp']>,
): Row[] {
  const all = Object.entries<Dimension>(dimensions);
  const usual = Object.fromEntries(all.map(([name, { usualSize }]) => [name, usualSize]));
  return all.map(([name, dimension]) => ({
    via,
    feature,
    dimension: name.replace(/[A-Z]/g, letter => ` ${letter.toLowerCase()}`),
    ...dimension,
    setUp: (fixture, size) => setUp(fixture, { ...usual, [name]: size } as Record<Name, number>),
  }));
}
