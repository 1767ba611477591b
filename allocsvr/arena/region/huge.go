package region

// hugePageBytes is the huge page size on amd64, and on arm64 with 4 KiB pages. On other platforms
// the kernel rejects the request.
const hugePageBytes = 2 << 20

// collapseHugePages converts the file's newly added memory to huge pages, because with 4 KiB pages
// TLB misses would dominate lookups among millions of keys. That memory is not in use yet, so no
// caller is blocked. The last huge page may extend up to 2 MB past the end of the file; later
// growth uses it. If the conversion fails (old kernel, file on disk, fragmented memory), the memory
// stays reserved and is only slower.
func (r *File) collapseHugePages() {
	for r.size > r.hugeEnd && r.hugeEnd+hugePageBytes <= int64(len(r.mem)) {
		r.hugeErr = makeHuge(r.mem[r.hugeEnd : r.hugeEnd+hugePageBytes])
		r.hugeEnd += hugePageBytes
	}
}
