"""Settings of the store, with the relations between them.

Sizes are per member, and one host runs several members. A member uses memory for about two write
buffers (one filling, one being written) and the block cache.
"""

from dataclasses import dataclass

from conclave.store.errors import check

KIB = 1024
MIB = 1024 * KIB


GOLDEN_SECTION = 0.6180339887


def write_buffer_of(place: int) -> int:
    """Write buffer size for the member at index `place` of its cluster: 11 to 24 MiB.

    All members write the same data and share a disk. With equal buffers, all would flush at the
    same moment, and no majority could sync its log. Multiples of the golden section keep any number
    of sizes apart.
    """
    return int(16 * MIB * (0.7 + 0.8 * ((0.5 + place * GOLDEN_SECTION) % 1)))


@dataclass(frozen=True, slots=True)
class StoreConfig:
    """Sizes and limits of engine and writer. In bytes unless the name has another unit."""

    write_buffer_bytes: int = 16 * MIB
    """LevelDB's memtable. Also the size of a write-ahead log, and so of what a restart replays. See
    `write_buffer_of`. 64 MiB would save a third of a bulk load's writes, but take 100 MiB more
    memory."""
    block_cache_bytes: int = 16 * MIB
    block_bytes: int = 2 * KIB
    """Bytes that one get reads and verifies. A get costs a quarter less than with 4 KiB, a scan the
    same."""
    table_bytes: int = 8 * MIB
    """Larger than LevelDB's 2 MiB, so there are fewer files to keep open and to sync."""
    files_open_max: int = 1_000
    """Tables that stay open, 8 GB of them. LevelDB maps this many without using descriptors."""
    bloom_bits_per_key: int = 10
    """About 1 % false positives. Puts often read an absent key, and this mostly avoids the disk."""
    queue_batches_max: int = 1024
    queue_bytes_max: int = 64 * MIB
    group_bytes_max: int = 4 * MIB
    """Limit of one group commit, so that a backlog does not cause one long sync."""
    tail_bytes_max: int = 8 * MIB
    """Newest log entries that `store.boot` keeps in memory after it has verified them."""
    sweep_records: int = 512
    """Records deleted per step of the idle writer. A new batch waits for one step at most."""
    compact_after_records: int = 50_000
    """After this many deletions, the idle writer compacts the range to drop the tombstones."""
    compact_idle_seconds: float = 1.0
    serves_clients: bool = True
    """Whether LevelDB's compactions get a lower priority. A restore would only wait for them."""

    def __post_init__(self) -> None:
        check(self.group_bytes_max <= self.queue_bytes_max, "a group commit must fit the queue")
        check(self.group_bytes_max <= self.write_buffer_bytes, "a group commit must fit the buffer")
        check(self.queue_batches_max > 0, "the queue needs room for a batch")
        check(self.sweep_records > 0, "a sweep must delete at least one record")


OFFLINE = StoreConfig(serves_clients=False)
"""For a store that is read or built without its member."""
