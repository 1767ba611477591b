package health

import (
	"slices"
)

func uploadProblem(kind Kind, node string) Problem {
	return Problem{Kind: kind, Node: node, Command: "seqctl verify BACKUP_URL", Why: "If all machines are lost, the bucket may not restore the cluster."}
}

// checkUploads reports the stores and Sets that a bucket lacks, if any store of the cluster has one.
func checkUploads(all []Set) (found []Problem) {
	var folders []string // those of the first Set that uploads
	for i := 0; i < len(all) && folders == nil; i++ {
		folders = uploadFolders(&all[i])
	}
	if folders == nil {
		return nil
	}
	for i := range all {
		s := &inspection{Set: &all[i]}
		for _, n := range s.GetStores() {
			if n.Report != nil && n.Report.UploadUrl == "" {
				s.add(uploadProblem(BackupFailing, n.Id), "Set %s: store %s uploads no backups, although others upload to %s: set its backup_url", s.Name, n.Id, folders[0])
			}
		}
		if own := uploadFolders(s.Set); own != nil && !slices.ContainsFunc(own, func(url string) bool { return slices.Contains(folders, url) }) {
			s.add(uploadProblem(BackupFailing, ""), "Set %s uploads to %s, so %s lacks it: give all Sets the same backup_url", s.Name, own[0], folders[0])
		}
		found = append(found, s.found...)
	}
	return found
}

func uploadFolders(s *Set) (urls []string) {
	for _, n := range s.GetStores() {
		if url := n.Report.GetUploadUrl(); url != "" {
			urls = append(urls, url)
		}
	}
	return urls
}
