"""The table of what scripts/compare has measured, from a file of lines KIND AT_ONCE SYSTEM RATE P50 P99 FAILED."""

import collections, statistics, sys

KINDS = [
    ("metadata commits", "commit", ["etcd"]),
    ("4 KiB writes", "write", ["seaweedfs", "moosefs", "garage"]),
    ("4 KiB reads, cached", "read", ["seaweedfs", "garage"]),
    ("4 KiB reads, uncached", "fetch", ["seaweedfs"]),
]
NAMES = {"etcd": "etcd", "seaweedfs": "SeaweedFS", "moosefs": "MooseFS", "garage": "Garage", "baseline": "baseline"}

found = collections.defaultdict(list)
for line in open(sys.argv[1]):
    kind, at_once, system, *figures = line.split()
    if len(figures) == 4:
        found[kind, int(at_once), system].append([float(figure) for figure in figures])


def medians(key):
    return [statistics.median(figures) for figures in zip(*found[key])]


def cell(key):
    rate, half, most, _ = medians(key)
    failed = sum(turn[3] for turn in found[key])
    return f"{rate:,.0f} ({half:.1f}, {most:.0f})" + (f", {failed:.0f} failed" if failed else "")


print("| | clients | Ringmaster | other system | ratio |\n|---|---|---|---|---|")
for title, kind, others in KINDS:
    for at_once in sorted({key[1] for key in found if key[0] == kind}):
        ours = kind, at_once, "ours"
        for other in ["baseline", *others]:
            theirs = kind, at_once, other
            if ours in found and theirs in found:
                ratio = medians(ours)[0] / max(medians(theirs)[0], 1)
                print(f"| {title} | {at_once} | {cell(ours)} | {NAMES[other]}: {cell(theirs)} | {ratio:.2f} |")
