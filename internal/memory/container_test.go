package memory

import "testing"

func TestRuntimeFitsIntoEveryContainerThatIsLargeEnough(t *testing.T) {
	for _, arena := range []int{32, 1024, 8192} {
		for _, store := range []int{0, MinMB, 1024, MaxMB} {
			least := ContainerMB(arena, store)
			for _, container := range []int{least, least + 1, least + 500, 4 * least} {
				runtime := RuntimeMB(container, arena, store)
				if arena+runtime+reserveMB > container || runtime <= store {
					t.Errorf("an arena of %d MB and a store of %d MB in %d MB: the runtime gets %d MB", arena, store, container, runtime)
				}
			}
		}
	}
	if got := RuntimeMB(3072, 1024, 1024); got != 1860 {
		t.Errorf("the chart's defaults give the runtime %d MB", got)
	}
}

func TestSmallContainerDoesNotStarveTheRuntime(t *testing.T) {
	if got, want := RuntimeMB(1024, 4096, 400), RuntimeMB(ContainerMB(4096, 400), 4096, 400); got != want {
		t.Errorf("the runtime gets %d MB, but the tiers need %d MB", got, want)
	}
}
